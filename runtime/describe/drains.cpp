#include "runtime/describe/drains.hpp"

#include <map>

#include "runtime/base/text/names.hpp"
#include "runtime/describe/tasks.hpp"

namespace blixard::describe {

std::string staying_text(const pb::Forecast& forecast) {
  std::map<std::string, name_list> by_reason;
  const auto add = [&](const char* prefix, const pb::Fate& one) {
    by_reason[one.note()].add(prefix + with_tenant(one.tenant(), one.name()));
  };
  for (const auto& one : forecast.vms()) {
    if (one.what() == pb::Fate::STAYS) add("", one);
    if (one.what() == pb::Fate::COPY_STAYS) add("the replica of ", one);
  }
  for (const auto& one : forecast.disks())
    if (one.what() == pb::Fate::STAYS) add("disk ", one);
  std::string out;
  for (const auto& [why, names] : by_reason)
    out += (out.empty() ? "cannot leave: " : "; ") + names.text() + " (" + why + ")";
  return out;
}

std::optional<error> refusal_of_drain(const pb::CheckedDrain& request,
                                      const pb::Forecast& forecast) {
  if (!request.force() && forecast.voters() > 1 && forecast.voters_left() <= forecast.voters() / 2)
    return make_error(errc::invalid_state,
                      "without node " + std::to_string(request.drain().node()) + ", only " +
                          std::to_string(forecast.voters_left()) + " of " +
                          std::to_string(forecast.voters()) +
                          " voting nodes are available and not drained, which is not a majority",
                      "bring the other nodes back first, or add --force");
  const auto stays = staying_text(forecast);
  if (request.leave() || stays.empty()) return std::nullopt;
  return make_error(
      errc::invalid_state, stays,
      request.drain().keep_replicas_seconds() != 0
          ? "stop or migrate these VMs first; --leave lets them shut down with the host"
          : "`vm explain NAME` shows details; --leave drains everything else");
}

}  // namespace blixard::describe
