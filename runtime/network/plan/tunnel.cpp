#include "runtime/network/plan/tunnel.hpp"

#include <net/if.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <optional>
#include <set>
#include <sstream>
#include <vector>

#include "runtime/base/text/base64.hpp"
#include "runtime/network/plan/desired_state.hpp"
#include "runtime/network/plan/tools.hpp"

namespace blixard::network {
namespace {

/// Returns the first line of a tool's output if it is a valid key.
std::optional<std::string> parse_key(const outcome& result) {
  const auto line = result.output.substr(0, result.output.find('\n'));
  const auto key = base64_decode(line);
  return result.ok() && key && key->size() == tunnel_key_bytes ? std::optional(line) : std::nullopt;
}

/// Splits a comma-separated list.
std::set<std::string> split_list(const std::string& list) {
  std::set<std::string> out;
  std::istringstream rest{list};
  for (std::string one; std::getline(rest, one, ',');) out.insert(one);
  return out;
}

/// Formats a peer in the configuration syntax of `wg`.
std::string format_peer(const std::string& key, const tunnel_peer& end) {
  return "[Peer]\nPublicKey = " + base64_encode(key) + "\nEndpoint = " + end.at +
         "\nAllowedIPs = " + end.addresses.joined(",") + "\n";
}

/// Returns the name under which wireguard-go is started in this thread's network namespace. It
/// names its socket after the interface, in a directory that all namespaces share.
std::string userspace_name() {
  struct stat space {};
  ::stat("/proc/thread-self/ns/net", &space);
  return "bxw" + std::to_string(space.st_ino);
}

/// Returns the name by which `wg` finds the tunnel. The wireguard-go of an earlier release has the
/// interface's name, like the kernel's WireGuard.
std::string control_name() {
  const auto name = userspace_name();
  return ::access(("/var/run/wireguard/" + name + ".sock").c_str(), F_OK) == 0 ? name : tunnel_link;
}

}  // namespace

/// Creates the interface. Returns an error message, or an empty string on success.
std::string tunnel::make_link() const {
  const auto made = run_tool({ip_, "link", "add", "dev", tunnel_link, "type", "wireguard"});
  if (made.ok()) return {};
  const auto userspace = find_tool("wireguard-go");
  if (userspace.empty())
    return "the kernel has no WireGuard (" + made.reason() + ")" +
           (::geteuid() == 0 ? ", and wireguard-go is not installed" : "");
  const auto name = userspace_name();
  auto done = run_tool({userspace, name});
  // `wg` waits until wireguard-go has finished starting, for which it needs the first name.
  if (done.ok()) done = run_tool({wg_, "show", name, "listen-port"});
  if (done.ok()) done = run_tool({ip_, "link", "set", "dev", name, "name", tunnel_link});
  if (!done.ok()) {
    (void)run_tool({ip_, "link", "del", "dev", name});
    return "wireguard-go does not work: " + done.reason();
  }
  // wireguard-go reads the MTU by the first name. Without this, it only pads packets differently.
  (void)run_tool({ip_, "link", "property", "add", "dev", tunnel_link, "altname", name});
  return {};
}

tl::expected<tunnel, error> tunnel::open() {
  tunnel out;
  out.ip_ = find_tool("ip");
  out.wg_ = find_tool("wg");
  if (out.wg_.empty()) return unsupported("wg is not installed (apt-get install wireguard-tools)");
  std::optional<std::string> key;
  // Check that the interface exists here: `wg` finds wireguard-go by interface name alone, even in
  // another network namespace.
  if (::if_nametoindex(tunnel_link) != 0)
    key = parse_key(run_tool({out.wg_, "show", control_name(), "private-key"}));
  if (!key) key = parse_key(run_tool({out.wg_, "genkey"}));
  if (!key) return unsupported("wg could not generate a private key");
  out.private_key_ = *key;
  const auto public_text = parse_key(run_tool({out.wg_, "pubkey"}, *key + "\n"));
  if (!public_text) return unsupported("wg could not derive the public key");
  out.public_key_ = *base64_decode(*public_text);
  if (const auto error_text = out.restore(); !error_text.empty()) return unsupported(error_text);
  return out;
}

std::string tunnel::restore() {
  if (::if_nametoindex(tunnel_link) == 0)
    if (auto error_text = make_link(); !error_text.empty()) return error_text;
  const auto index = ::if_nametoindex(tunnel_link);
  is_in_sync_ = is_in_sync_ && index == index_;
  index_ = index;
  return {};
}

bool tunnel::is_intact() {
  if (!is_in_sync_) return true;  // the next connect() rewrites everything anyway
  std::istringstream lines{run_tool({wg_, "show", control_name(), "dump"}).output};
  std::string line;
  std::getline(lines, line);
  const bool is_ours = line.starts_with(private_key_ + "\t");
  std::map<std::string, std::set<std::string>> current_peers;  // AllowedIPs by public key
  while (std::getline(lines, line)) {
    std::istringstream words{line};
    std::string key, shared, at, addresses;
    words >> key >> shared >> at >> addresses;
    current_peers[base64_decode(key).value_or("")] = split_list(addresses);
  }
  const auto is_present = [&](const auto& end) {
    const auto found = current_peers.find(end.first);
    return found != current_peers.end() &&
           found->second == split_list(end.second.addresses.joined(","));
  };
  is_in_sync_ = is_ours && current_peers.size() == applied_peers_.size() &&
                std::ranges::all_of(applied_peers_, is_present);
  return is_in_sync_;
}

/// A new or adopted interface receives the complete configuration.
std::string tunnel::connect(const std::map<std::string, tunnel_peer>& wanted) {
  if (!is_in_sync_) applied_peers_.clear();
  std::string changed;
  for (const auto& [key, end] : wanted)
    if (const auto old = applied_peers_.find(key);
        old == applied_peers_.end() || old->second != end)
      changed += format_peer(key, end);
  std::vector<std::string> remove_command{wg_, "set", control_name()};
  for (const auto& [key, end] : applied_peers_)
    if (!wanted.contains(key))
      remove_command.insert(remove_command.end(), {"peer", base64_encode(key), "remove"});
  if (!is_in_sync_)
    changed = "[Interface]\nPrivateKey = " + private_key_ +
              "\nListenPort = " + std::to_string(tunnel_port) + "\n" + changed;
  const char* how = is_in_sync_ ? "addconf" : "syncconf";
  is_in_sync_ = false;
  if (remove_command.size() > 3)
    if (const auto done = run_tool(remove_command); !done.ok())
      return describe_tool_failure("wg", done);
  if (!changed.empty())
    if (const auto done = run_tool({wg_, how, control_name(), "/dev/stdin"}, changed); !done.ok())
      return describe_tool_failure("wg", done);
  applied_peers_ = wanted;
  is_in_sync_ = true;
  return {};
}

}  // namespace blixard::network
