// See placement.hpp. The feasibility checks are in feasibility.cpp, and the scores in scoring.cpp.
#include "runtime/state/placement/placement.hpp"

#include <algorithm>
#include <array>
#include <vector>

#include "messages/domain/vm_replicas.hpp"
#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/placement/scoring.hpp"

namespace blixard::state {

pb::Decision plan(const inventory& in, const pb::VmSpec& spec, const plan_options& options) {
  const request r = make_request(in, spec, options);
  pb::Decision out;
  out.set_inventory_version(in.version.value());
  auto candidates = score_all(r, options.rejected_max, out);
  if (r.strategy == pb::STRATEGY_ROUND_ROBIN) score_by_turn(candidates, in.round_robin);
  put_best_first(candidates, options.listed_max);
  out.set_fitting(static_cast<std::uint32_t>(candidates.size()));
  choose(candidates, options.listed_max, out);
  return out;
}

pb::Decision rerank_candidates(const inventory& in, const pb::VmSpec& spec,
                               const pb::Decision& planned, const plan_options& options) {
  const request r = make_request(in, spec, options);
  std::vector<node_id> nodes;
  for (const auto& c : planned.candidates()) nodes.emplace_back(c.node());
  std::ranges::sort(nodes);
  nodes.erase(std::unique(nodes.begin(), nodes.end()), nodes.end());
  std::vector<scored> candidates;
  for (const node_id id : nodes) {
    const node_usage* n = in.find(id);
    if (n == nullptr) continue;
    if (const auto fit = score(r, *n)) candidates.push_back(*fit);
  }
  if (r.strategy == pb::STRATEGY_ROUND_ROBIN) score_by_turn(candidates, in.round_robin);
  put_best_first(candidates, options.listed_max);
  pb::Decision out;
  out.set_inventory_version(in.version.value());
  out.set_fitting(planned.fitting());
  choose(candidates, options.listed_max, out);
  return out;
}

std::span<const std::uint64_t> gave_up(const pb::Vm& vm) noexcept {
  return {vm.gave_up().data(), static_cast<std::size_t>(vm.gave_up().size())};
}

bool may_place(const pb::Vm& vm, node_id planned, std::int64_t now_ms) noexcept {
  const auto tried = gave_up(vm);
  const bool untried = std::ranges::find(tried, planned.value()) == tried.end() &&
                       tried.size() < limits::gave_up_max_nodes;
  return untried || now_ms >= vm.retry_ms();
}

std::int64_t back_off_clock_ms(const pb::Vm& vm, std::int64_t wall_ms,
                               std::int64_t waited_ms) noexcept {
  return std::max(wall_ms, vm.phase_ms() + waited_ms);
}

bool fits(const inventory& in, const pb::VmSpec& spec, node_id node, const plan_options& options) {
  const node_usage* n = in.find(node);
  if (n == nullptr) return false;
  const request r = make_request(in, spec, options);
  return !is_excluded_node(r, *n) && find_objections(r, *n, nullptr);
}

std::string shape_of(const pb::VmSpec& spec, const plan_options& options) {
  // If the VM has a disk, the suggested fix may contain the VM's name.
  const std::string_view name = options.locations.empty() ? std::string_view{} : spec.name();
  // The lengths come first, so that the encoding is unambiguous. The tenant is included because
  // groups are counted per tenant.
  const std::array<std::uint64_t, 16> head{options.resident.value(),
                                           options.leaves.value(),
                                           options.seed,
                                           options.listed_max,
                                           options.rejected_max,
                                           spec.vcpus(),
                                           spec.memory_bytes(),
                                           disk_bytes_of(spec),
                                           static_cast<std::uint64_t>(spec.backend()),
                                           boots_default_guest(spec) ? 1U
                                           : runs_a_command(spec)    ? 2U
                                                                     : 0U,
                                           options.avoid.size(),
                                           options.locations.size(),
                                           name.size(),
                                           spec.cpu().size(),
                                           static_cast<std::uint64_t>(spec.ports_size()),
                                           spec.tenant().size()};
  const auto& placement = spec.placement();
  const auto placement_bytes = placement.ByteSizeLong();  // also caches the nested sizes
  std::string out;
  out.reserve(sizeof head + options.avoid.size_bytes() + options.locations.size_bytes() +
              name.size() + spec.tenant().size() + placement_bytes);
  out.append(reinterpret_cast<const char*>(head.data()), sizeof head);
  out.append(reinterpret_cast<const char*>(options.avoid.data()), options.avoid.size_bytes());
  out.append(reinterpret_cast<const char*>(options.locations.data()),
             options.locations.size_bytes());
  out += name;
  out += spec.cpu();
  out += static_cast<char>(spec.firmware());
  for (const auto& p : spec.ports()) out += port_name(p.host());  // each begins with a '/'
  out += spec.tpm() ? 'T' : '-';
  for (const auto& name : spec.devices()) out += device_name(name) + '/';
  for (const auto& nic : spec.nics()) out += nic.network() + '"';
  out += spec.pool() + '/';
  for (const auto& part : spec.pool_bytes())
    out += part.name() + '=' + std::to_string(part.bytes()) + '/';
  out += spec.tenant();
  const auto at = out.size();
  out.resize(at + placement_bytes);
  placement.SerializeWithCachedSizesToArray(reinterpret_cast<std::uint8_t*>(out.data() + at));
  return out;
}

}  // namespace blixard::state
