#include "runtime/network/host/interference.hpp"

#include <algorithm>

namespace blixard::network {
namespace {

/// Returns advice on how to stop the interference, or an empty string if there is none.
std::string cure(part what, const std::string& by) {
  const auto is_by = [&](std::string_view name) { return by.find(name) != std::string::npos; };
  if (what == part::table)
    return "start its rules with `delete table` for its own tables instead of `flush ruleset`";
  if (is_by("systemd-networkd"))
    return "set `ManageForeignRoutes=no` and `ManageForeignRoutingPolicyRules=no` under [Network] "
           "in /etc/systemd/networkd.conf";
  if (is_by("NetworkManager"))
    return "set `unmanaged-devices=interface-name:bx*` under [keyfile] in "
           "/etc/NetworkManager/NetworkManager.conf";
  return {};
}

}  // namespace

std::string_view name_of(part what) noexcept {
  switch (what) {
    case part::table:
      return "the node's nftables table";
    case part::links:
      return "VM interfaces";
    case part::routes:
      return "VM addresses and routes";
    case part::forwarding:
      return "packet forwarding";
  }
  return {};
}

bool undone::note(part what, const std::string& by, const std::string& why, time_point now) {
  auto& it = all_[what];
  std::erase_if(it.times, [&](time_point t) { return now - t > within; });
  it.is_said = it.is_said && !it.times.empty();
  if (it.times.size() == often) it.times.erase(it.times.begin());
  it.times.push_back(now);
  if (!by.empty()) it.by = by;
  it.why = why;
  const bool is_first = !it.is_said;
  it.is_said = it.is_said || it.times.size() == often;
  return is_first;
}

std::vector<std::string> undone::sentences(time_point now) const {
  std::vector<std::string> out;
  for (const auto& [what, it] : all_) {
    if (!it.is_said || now - it.times.back() > within) continue;
    auto end = it.why.empty() ? cure(what, it.by) : it.why;
    out.push_back((it.by.empty() ? "another program" : it.by) + " keeps removing " +
                  std::string{name_of(what)} + (end.empty() ? "" : ": " + end));
  }
  return out;
}

}  // namespace blixard::network
