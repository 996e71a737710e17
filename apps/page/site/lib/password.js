// Hashes a password as `openssl passwd -6` does (SHA-crypt, with SHA-512 and 5,000 rounds), so that the password itself
// never leaves the browser. Browsers offer SHA-512 only over HTTPS and on localhost.

const ALPHABET = './0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz';
const ROUNDS = 5000;
const TYPING_PAUSE_MS = 200;

export const canHashPasswords = Boolean(crypto.subtle);

const digest = async (...parts) =>
  [...new Uint8Array(await crypto.subtle.digest('SHA-512', Uint8Array.from(parts.flat())))];
const stretched = (bytes, length) => Array.from({ length }, (_, i) => bytes[i % bytes.length]);
const randomSalt = () => [...crypto.getRandomValues(new Uint8Array(16))].map(byte => ALPHABET[byte % 64]).join('');

function encoded(hash) {
  const digits = (value, length) => Array.from({ length }, (_, i) => ALPHABET[value >> 6 * i & 63]).join('');
  const group = i => [0, 1, 2].reduce((value, k) => value << 8 | hash[i + 21 * ((i + k) % 3)], 0);
  return Array.from({ length: 21 }, (_, i) => digits(group(i), 4)).join('') + digits(hash[63], 2);
}

/** Waits for a pause in the user's typing. Returns null as soon as `isWanted()` is false. */
export async function hashPassword(password, isWanted) {
  await new Promise(resolve => setTimeout(resolve, TYPING_PAUSE_MS));
  if (!isWanted()) return null;
  const saltText = randomSalt();
  const [key, salt] = [password, saltText].map(text => [...new TextEncoder().encode(text)]);
  const alternate = await digest(key, salt, key);
  const bits = [...key.length.toString(2)].reverse().map(bit => bit === '1' ? alternate : key);
  let hash = await digest(key, salt, stretched(alternate, key.length), ...bits);
  const p = stretched(await digest(...key.map(() => key)), key.length);
  const s = stretched(await digest(...Array(16 + hash[0]).fill(salt)), salt.length);
  for (let i = 0; i < ROUNDS && isWanted(); i++) {
    hash = await digest(i % 2 ? p : hash, i % 3 ? s : [], i % 7 ? p : [], i % 2 ? hash : p);
  }
  return isWanted() ? `$6$${saltText}$${encoded(hash)}` : null;
}
