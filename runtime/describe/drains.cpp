#include "runtime/describe/drains.hpp"

#include <map>

#include "messages/limits.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/describe/tasks.hpp"

namespace blixard::describe {

bool has_majority(const pb::Forecast& forecast) noexcept {
  return forecast.voters() == 0 || forecast.voters_left() > forecast.voters() / 2;
}

bool can_do_without(const pb::Forecast& forecast) noexcept {
  return has_majority(forecast) && forecast.cut_off().empty() && forecast.needs_drained().empty();
}

std::string absence_text(const pb::Forecast& forecast, const namer& names) {
  const auto nodes = [&](const auto& ids) {
    name_list all;
    for (const auto id : ids) all.add(names ? names(id) : std::to_string(id));
    return (ids.size() == 1 ? "node " : "nodes ") + all.text();
  };
  const auto& path = forecast.broken_path();
  const auto cause =
      path.size() != 2
          ? std::string{}
          : ", because " + sentence_for(make_reason(reason::PATH_IS_BROKEN, {path[0], path[1]}),
                                        limits::level, names);
  if (!has_majority(forecast))
    return "only " + std::to_string(forecast.voters_left()) + " of " +
           std::to_string(forecast.voters()) + " voting nodes would be available" + cause +
           ", which is not a majority";
  if (!forecast.cut_off().empty()) return nodes(forecast.cut_off()) + " would be cut off" + cause;
  if (forecast.needs_drained().empty()) return {};
  return "the cluster would depend on the drained " + nodes(forecast.needs_drained());
}

std::optional<error> refusal_of_absence(std::uint64_t node, const pb::Forecast& forecast,
                                        const std::string& otherwise) {
  if (can_do_without(forecast)) return std::nullopt;
  const auto* cure = !forecast.broken_path().empty() ? "repair that path first (`cluster network`)"
                     : has_majority(forecast)        ? "end that drain first (`node undrain NODE`)"
                                                     : "bring the other nodes back first";
  return make_error(errc::invalid_state,
                    "without node " + std::to_string(node) + ", " + absence_text(forecast),
                    cure + otherwise);
}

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
  if (!request.force() && forecast.voters() > 1)
    if (auto why = refusal_of_absence(request.drain().node(), forecast, ", or add --force"))
      return why;
  const auto stays = staying_text(forecast);
  if (request.leave() || stays.empty()) return std::nullopt;
  return make_error(
      errc::invalid_state, stays,
      request.drain().keep_replicas_seconds() != 0
          ? "stop or migrate these VMs first; --leave lets them shut down with the host"
          : "`vm explain NAME` shows details; --leave drains everything else");
}

}  // namespace blixard::describe
