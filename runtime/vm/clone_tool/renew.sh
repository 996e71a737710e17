# shellcheck shell=sh disable=SC2015
# The part of a copy's new identity that is in files and in the system's own services. It gets its input when
# entropy, clock, host name and addresses are new. All other programs are held, systemd too: they get their
# signals when they go on. Under emulation each fork takes 50 ms or more, so the shell does what it can itself.
#
# The input, a line each: NAME, FORMER-NAME, MACHINE-ID, INSTANCE-ID, and for each link
# "LINK INDEX FORMER-MAC MAC set|ask". Where it fails, its last line says why.

fail() {
  echo "$*"
  exit 1
}

# signal SIGNAL SERVICE: systemd starts it again.
signal() {
  for list in /sys/fs/cgroup/system.slice /sys/fs/cgroup/unified/system.slice; do
    [ -e "$list/$2.service/cgroup.procs" ] || continue
    while read -r pid; do kill "-$1" "$pid"; done <"$list/$2.service/cgroup.procs"
  done
}

# put TEXT FILE: over one that cannot be written, another one is mounted.
put() {
  echo "$1" >"$2" && return
  echo "$1" >"/dev/.blixard/${2##*/}" && mount --bind "/dev/.blixard/${2##*/}" "$2" && return
  fail "cannot write $2"
}

names() {
  [ ! -e /etc/hostname ] || put "$name" /etc/hostname
  [ ! -e /etc/machine-id ] || put "$id" /etc/machine-id
  [ ! -f /var/lib/dbus/machine-id ] || [ -L /var/lib/dbus/machine-id ] || put "$id" /var/lib/dbus/machine-id
  signal TERM systemd-journald # its folder is named by the id
  [ -w /etc/hosts ] && [ "$former" != localhost ] || return 0
  hosts='' changed=''
  set -f
  while IFS= read -r line || [ -n "$line" ]; do
    case "$line" in 127.*"$former"* | ::1*"$former"*)
      words=''
      for word in $line; do
        case "$word" in "$former" | "$former".*) word=$name${word#"$former"} changed=yes ;; esac
        words="$words${words:+ }$word"
      done
      line=$words
      ;;
    esac
    hosts="$hosts$line
"
  done </etc/hosts
  set +f
  [ -z "$changed" ] || printf %s "$hosts" >/etc/hosts
}

# DHCP clients are killed: one that is asked to end gives back the lease of the source, and takes the address away.
# link LINK INDEX FORMER-MAC MAC set|ask
link() {
  if [ -e "/run/systemd/netif/links/$2" ]; then
    while IFS='=' read -r key file; do
      [ "$key" != NETWORK_FILE ] || for_networkd "$file" "$@"
    done <"/run/systemd/netif/links/$2"
  fi
  for file in /var/run/dhclient*.pid /var/run/udhcpc*.pid; do
    [ -e "$file" ] && read -r pid <"$file" && grep -qzxF -- "$1" "/proc/$pid/cmdline" || continue
    cat "/proc/$pid/cmdline" >"/dev/.blixard/client-$pid"
    kill -KILL "$pid"
    rm -f "$file" /var/lib/dhcp/dhclient*."$1".leases
    clients="$clients /dev/.blixard/client-$pid"
  done
  # The default guest asks only when it boots.
  [ "$5" = ask ] && [ -f /etc/udhcpc ] || return 0
  udhcpc -i "$1" -n -q -t 5 -T 1 -s /etc/udhcpc
  for mode in 1 0; do echo $mode >"/proc/sys/net/ipv6/conf/$1/addr_gen_mode"; done # that has removed fe80::
}

# for_networkd FILE LINK...: that file is for the new hardware address, too, and leaves the address that is set.
# Until the next boot, at which cloud-init writes the file anew.
for_networkd() {
  more=/run/systemd/network/${1##*/}.d
  ours=$more/blixard-$3.conf
  match=''
  for known in "$1" "$ours"; do
    [ -e "$known" ] || continue
    while read -r line; do
      case "$line" in MACAddress=*"$4"*) match=yes ;; esac
    done <"$known"
  done
  mkdir -p "$more" && {
    [ -z "$match" ] || printf '[Match]\nMACAddress=%s\n' "$5"
    [ "$6" = ask ] || printf '[Network]\nKeepConfiguration=yes\n'
  } >"$ours" || fail "cannot write $ours"
  signal KILL systemd-networkd
}

# OpenSSH before 9.8 reads its keys for each connection, and would refuse some while it starts anew.
tell_sshd() {
  [ -e /var/run/sshd.pid ] && read -r pid </var/run/sshd.pid || return 0
  if grep -qse sshd-session -e 'sshd.* -r' "/proc/$pid/exe" "/proc/$pid/cmdline"; then kill -HUP "$pid"; fi
}

make_key() { ssh-keygen -q -t "$1" -N '' -C "root@$name" -f "/etc/ssh/ssh_host_$1_key"; }

# The kind that clients prefer is made at once, the others later: RSA takes seconds.
ssh_keys() {
  for kind in ed25519 ecdsa rsa dsa; do
    [ ! -e "/etc/ssh/ssh_host_${kind}_key" ] || kinds="$kinds $kind"
  done
  [ -n "$kinds" ] || return 0
  rm -f /etc/ssh/ssh_host_*_key /etc/ssh/ssh_host_*_key.pub /etc/ssh/ssh_host_*_key-cert.pub ||
    fail "cannot remove the SSH host keys of its source"
  # shellcheck disable=SC2086
  set -- $kinds
  make_key "$1" || fail "cannot make an SSH host key"
  shift
  kinds=$*
  tell_sshd
}

later() {
  sync # or a crash would bring back what its source had
  for kind in $kinds; do make_key "$kind" || return; done
  [ -z "$kinds" ] || { tell_sshd; sync; }
  # At its first boot cloud-init takes the copy for new, and would change the keys that clients know by then.
  marks=/var/lib/cloud/instances/$instance/sem
  [ -d /var/lib/cloud/instances ] && mkdir -p "$marks" && : >"$marks/config_ssh"
}

# Here it waits while the memory is saved. In the source no input comes.
echo waits >&3
exec 3>&-
read -r name && IFS= read -r former && read -r id && read -r instance || exit 1
while read -r one; do set -- "$@" "$one"; done

clients='' kinds=''
names
# shellcheck disable=SC2086
for one in "$@"; do link $one; done
ssh_keys
for hook in /etc/blixard/renew.d/*; do
  case "$hook" in *~ | *.dpkg-* | *.rpm*) continue ;; esac
  [ -f "$hook" ] && [ -x "$hook" ] || continue
  said=$("$hook" 2>&1) || fail "$hook has ended with $?${said:+: ${said##*
}}"
done

for client in $clients; do
  { xargs -0 env <"$client"; rm -f "$client"; } >/dev/null 2>&1 &
done
if [ -d /etc/ssh ] || [ -e /etc/machine-id ]; then later >/dev/null 2>&1 & fi
exit 0
