// The second byte of a token holds the number of addresses and which of them are IPv6. The length
// is therefore known from the start, so a truncated token can be distinguished from a mistyped one.
#include "runtime/net/tls/token.hpp"

#include <arpa/inet.h>
#include <sys/random.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <utility>

#include "messages/check.hpp"
#include "runtime/base/text/sha256.hpp"

namespace blixard::net {
namespace {

constexpr std::string_view token_prefix = "blx1";
constexpr std::string_view base32_digits = "abcdefghijklmnopqrstuvwxyz234567";  // RFC 4648
constexpr std::size_t head_bytes = 2;  // kind; address count << 4 | one bit per IPv6 address
constexpr std::size_t checksum_bytes = 4;
constexpr std::size_t port_bytes = 2;

std::string to_base32(std::string_view bytes) {
  std::string out;
  unsigned held = 0;
  unsigned bits = 0;
  for (const char c : bytes) {
    held = held << 8U | static_cast<unsigned char>(c);
    for (bits += 8; bits >= 5; bits -= 5) out += base32_digits[held >> (bits - 5) & 31U];
  }
  if (bits > 0) out += base32_digits[held << (5 - bits) & 31U];
  return out;
}

/// @pre Every character is in base32_digits.
std::string from_base32(std::string_view digits) {
  std::string out;
  unsigned held = 0;
  unsigned bits = 0;
  for (const char c : digits) {
    held = held << 5U | static_cast<unsigned>(base32_digits.find(c));
    bits += 5;
    if (bits < 8) continue;
    bits -= 8;
    out += static_cast<char>(held >> bits & 0xffU);
  }
  return out;
}

std::string checksum(std::string_view bytes) {
  return hash_of_secret(bytes).substr(0, checksum_bytes);
}

/// Removes the whitespace and quotes that terminals, mail and chat add, and converts to lower case.
std::string normalize(std::string_view pasted) {
  // No-break space, and the typographic quotes.
  constexpr std::array<std::string_view, 5> wide{"\u00a0", "\u2018", "\u2019", "\u201c", "\u201d"};
  constexpr std::string_view narrow = " \t\r\n\"'`";
  std::string out;
  while (!pasted.empty()) {
    const auto it = std::ranges::find_if(wide, [&](auto one) { return pasted.starts_with(one); });
    const char c = pasted.front();
    if (it == wide.end() && narrow.find(c) == std::string_view::npos)
      out += c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
    pasted.remove_prefix(it == wide.end() ? 1 : it->size());
  }
  return out;
}

/// Returns the 4 or 16 bytes of a numeric address, or an empty string for a host name.
std::string numeric_host(const std::string& host) {
  std::array<char, 16> bytes{};
  if (::inet_pton(AF_INET, host == "localhost" ? "127.0.0.1" : host.c_str(), bytes.data()) == 1)
    return {bytes.data(), 4};
  if (::inet_pton(AF_INET6, host.c_str(), bytes.data()) == 1) return {bytes.data(), 16};
  return {};
}

/// Returns the size of each address, given the second byte of a token.
std::vector<std::size_t> host_sizes(char shape) {
  const unsigned bits = static_cast<unsigned char>(shape);
  std::vector<std::size_t> out(std::min<std::size_t>(bits >> 4U, token::addresses_max));
  for (std::size_t i = 0; i < out.size(); ++i) out[i] = (bits >> i & 1U) != 0 ? 16 : 4;
  return out;
}

/// Returns the number of base32 digits in a token that starts with these bytes.
std::size_t digits_of(std::string_view bytes) {
  auto size = head_bytes + 2 * token::part_bytes + checksum_bytes;
  if (bytes.size() >= head_bytes)
    for (const auto host : host_sizes(bytes[1])) size += host + port_bytes;
  return (size * 8 + 4) / 5;
}

endpoint endpoint_from(std::string_view bytes) {
  const auto host = bytes.size() - port_bytes;
  std::array<char, INET6_ADDRSTRLEN> text{};
  ::inet_ntop(host == 4 ? AF_INET : AF_INET6, bytes.data(), text.data(), text.size());
  const auto at = [&](std::size_t i) { return static_cast<unsigned char>(bytes[i]); };
  return {text.data(), static_cast<std::uint16_t>(at(host) << 8U | at(host + 1))};
}

tl::unexpected<error> invalid_token(std::string why,
                                    std::string hint = "copy the whole token again") {
  return tl::unexpected(make_error(errc::invalid_argument, std::move(why), std::move(hint)));
}

}  // namespace

std::string token::text() const {
  CHECK_EQ(authority.size(), part_bytes);
  CHECK_EQ(secret.size(), part_bytes);
  std::string where;
  unsigned count = 0;
  unsigned wide = 0;
  for (const auto& a : addresses) {
    const auto host = numeric_host(a.host);
    if (host.empty() || count == addresses_max) continue;
    if (host.size() == 16) wide |= 1U << count;
    ++count;
    where += host;
    where += static_cast<char>(a.port >> 8U);
    where += static_cast<char>(a.port & 0xffU);
  }
  std::string bytes{static_cast<char>(is), static_cast<char>(count << 4U | wide)};
  bytes += authority + secret + where;
  return std::string(token_prefix) + to_base32(bytes + checksum(bytes));
}

tl::expected<token, error> token::parse(std::string_view text) {
  const auto normalized = normalize(text);
  if (normalized.empty() || !token_prefix.starts_with(normalized.substr(0, token_prefix.size())))
    return invalid_token(
        "this is not a token: a token starts with " + std::string(token_prefix),
        "create an access token with `token create NAME`, or a join token with `node invite`");
  const auto digits =
      std::string_view{normalized}.substr(std::min(normalized.size(), token_prefix.size()));
  if (const auto at = digits.find_first_not_of(base32_digits); at != std::string_view::npos)
    return invalid_token("character " + std::to_string(token_prefix.size() + at + 1) +
                         " of the token is invalid");
  const auto bytes = from_base32(digits);
  if (digits.size() < digits_of(bytes))
    return invalid_token("the token is truncated: it ends after " +
                         std::to_string(normalized.size()) + " characters");
  if (digits.size() > digits_of(bytes))
    return invalid_token("the token is too long", "copy only the token");
  const auto body = bytes.substr(0, bytes.size() - checksum_bytes);
  if (to_base32(body + checksum(body)) != digits)
    return invalid_token("the token contains a wrong character");
  token out;
  out.is = static_cast<kind>(body[0]);
  if (out.is != kind::invitation && out.is != kind::token)
    return invalid_token("this token was created by a newer version of Blixard",
                         "update Blixard on this host");
  std::string_view rest = body;
  const auto take = [&rest](std::size_t n) {
    return std::exchange(rest, rest.substr(n)).substr(0, n);
  };
  const auto sizes = host_sizes(take(head_bytes)[1]);
  out.authority = take(part_bytes);
  out.secret = take(part_bytes);
  out.addresses.reserve(sizes.size());
  for (const auto host : sizes) out.addresses.push_back(endpoint_from(take(host + port_bytes)));
  return out;
}

std::string generate_secret() {
  std::string out(token::part_bytes, '\0');
  // A request this small is never partly filled.
  while (::getrandom(out.data(), out.size(), 0) < 0) CHECK_EQ(errno, EINTR);
  return out;
}

std::string hash_of_secret(std::string_view secret) {
  sha256 hash;
  hash.add(secret);
  return hash.end();
}

}  // namespace blixard::net
