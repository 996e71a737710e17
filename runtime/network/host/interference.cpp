#include "runtime/network/host/interference.hpp"

#include <algorithm>

namespace blixard::network {
namespace {

/// Returns advice on how to stop the interference, or an empty string if there is none.
std::string advice_for(component what, const std::string& by) {
  const auto is_by = [&](std::string_view name) { return by.find(name) != std::string::npos; };
  if (what == component::table)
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

std::string_view name_of(component what) noexcept {
  switch (what) {
    case component::table:
      return "the node's nftables table";
    case component::links:
      return "VM interfaces";
    case component::routes:
      return "VM addresses and routes";
    case component::forwarding:
      return "packet forwarding";
  }
  return {};
}

bool interference_tracker::note(component what, const std::string& by, const std::string& why,
                                time_point now) {
  auto& it = records_[what];
  std::erase_if(it.times, [&](time_point t) { return now - t > window; });
  it.is_reported = it.is_reported && !it.times.empty();
  if (it.times.size() == repeat_threshold) it.times.erase(it.times.begin());
  it.times.push_back(now);
  if (!by.empty()) it.by = by;
  it.why = why;
  const bool is_first = !it.is_reported;
  it.is_reported = it.is_reported || it.times.size() == repeat_threshold;
  return is_first;
}

std::vector<std::string> interference_tracker::messages(time_point now) const {
  std::vector<std::string> out;
  for (const auto& [what, it] : records_) {
    if (!it.is_reported || now - it.times.back() > window) continue;
    auto end = it.why.empty() ? advice_for(what, it.by) : it.why;
    out.push_back((it.by.empty() ? "another program" : it.by) + " keeps removing " +
                  std::string{name_of(what)} + (end.empty() ? "" : ": " + end));
  }
  return out;
}

}  // namespace blixard::network
