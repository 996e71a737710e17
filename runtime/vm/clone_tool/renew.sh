# shellcheck shell=sh disable=SC2015
# Renews the parts of a clone's identity that are kept in files and system services. The input arrives after the clone
# tool has renewed the entropy, clock, host name and addresses. All other processes are frozen, including systemd, and
# receive their signals when they are thawed. Under emulation a fork takes 50 ms or more, so the script prefers
# builtins.
#
# Input, one per line: NAME, FORMER-NAME, MACHINE-ID, INSTANCE-ID, and for each NIC "LINK INDEX FORMER-MAC MAC set|ask".
# On failure, the last line of the output gives the reason.

fail() {
  echo "$*"
  exit 1
}

# signal SIGNAL SERVICE: signals the service's processes. systemd restarts the service afterwards.
signal() {
  for list in /sys/fs/cgroup/system.slice /sys/fs/cgroup/unified/system.slice; do
    [ -e "$list/$2.service/cgroup.procs" ] || continue
    while read -r pid; do kill "-$1" "$pid"; done <"$list/$2.service/cgroup.procs"
  done
}

# put TEXT FILE: writes TEXT to FILE. If FILE is read-only, bind-mounts a new file over it.
put() {
  echo "$1" >"$2" && return
  echo "$1" >"/dev/.blixard/${2##*/}" && mount --bind "/dev/.blixard/${2##*/}" "$2" && return
  fail "cannot write $2"
}

names() {
  [ ! -e /etc/hostname ] || put "$name" /etc/hostname
  [ ! -e /etc/machine-id ] || put "$id" /etc/machine-id
  [ ! -f /var/lib/dbus/machine-id ] || [ -L /var/lib/dbus/machine-id ] || put "$id" /var/lib/dbus/machine-id
  signal TERM systemd-journald # the journal directory is named after the machine id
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

# link LINK INDEX FORMER-MAC MAC set|ask: reconfigures the DHCP client of a NIC. Clients get SIGKILL, because on a clean
# exit they would release the source VM's lease and remove the address.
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
  # The default guest runs DHCP only at boot, so run it here.
  [ "$5" = ask ] && [ -f /etc/udhcpc ] || return 0
  udhcpc -i "$1" -n -q -t 5 -T 1 -s /etc/udhcpc
  for mode in 1 0; do echo $mode >"/proc/sys/net/ipv6/conf/$1/addr_gen_mode"; done # restores the fe80:: address
}

# for_networkd FILE LINK...: adds a drop-in so that FILE also matches the new MAC address and keeps the address that is
# already set. The drop-in lasts until the next boot, when cloud-init rewrites FILE.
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

# Makes sshd reload its keys if necessary. OpenSSH before 9.8 reads the keys for each connection, and is not signalled
# because it would refuse connections while it restarts.
reload_sshd() {
  [ -e /var/run/sshd.pid ] && read -r pid </var/run/sshd.pid || return 0
  if grep -qse sshd-session -e 'sshd.* -r' "/proc/$pid/exe" "/proc/$pid/cmdline"; then kill -HUP "$pid"; fi
}

make_key() { ssh-keygen -q -t "$1" -N '' -C "root@$name" -f "/etc/ssh/ssh_host_$1_key"; }

# Generates the key type that clients prefer. The other types are left to later(), because RSA takes seconds.
ssh_keys() {
  for kind in ed25519 ecdsa rsa dsa; do
    [ ! -e "/etc/ssh/ssh_host_${kind}_key" ] || kinds="$kinds $kind"
  done
  [ -n "$kinds" ] || return 0
  rm -f /etc/ssh/ssh_host_*_key /etc/ssh/ssh_host_*_key.pub /etc/ssh/ssh_host_*_key-cert.pub ||
    fail "cannot remove the SSH host keys of its source"
  # shellcheck disable=SC2086
  set -- $kinds
  make_key "$1" || fail "cannot create an SSH host key"
  shift
  kinds=$*
  reload_sshd
}

later() {
  sync # otherwise a crash would bring back the source VM's files
  for kind in $kinds; do make_key "$kind" || return; done
  [ -z "$kinds" ] || { reload_sshd; sync; }
  # At the clone's first boot, cloud-init sees a new instance and would replace keys that clients already know.
  marks=/var/lib/cloud/instances/$instance/sem
  [ -d /var/lib/cloud/instances ] && mkdir -p "$marks" && : >"$marks/config_ssh"
}

# The script waits here while the memory is saved. In the source VM it never receives input.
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
  said=$("$hook" 2>&1) || fail "$hook exited with code $?${said:+: ${said##*
}}"
done

for client in $clients; do
  { xargs -0 env <"$client"; rm -f "$client"; } >/dev/null 2>&1 &
done
if [ -d /etc/ssh ] || [ -e /etc/machine-id ]; then later >/dev/null 2>&1 & fi
exit 0
