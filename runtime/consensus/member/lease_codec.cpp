#include "runtime/consensus/member/lease_codec.hpp"

#include "messages/domain/link_faults.hpp"
#include "messages/limits.hpp"
#include "messages/proto.hpp"

namespace blixard::consensus {

slice encode_lease_request(const lease_request& what) {
  pb::LeaseRenewal r;
  r.set_node(what.node.value());
  r.set_incarnation(what.incarnation);
  r.set_sent_ns(what.sent_ns);
  r.set_drive_sync_ms(what.host.drive.sync_ms);
  r.set_drive_silent_ms(what.host.drive.silent_ms);
  r.set_stuck_worker(what.host.stuck.name);
  r.set_stuck_seconds(what.host.stuck.seconds);
  r.set_has_no_thread(what.host.stuck.has_no_thread);
  r.set_clock_ms(what.host.clock.unix_ms);
  r.set_is_clock_synchronised(what.host.clock.is_synchronised);
  const auto& paths = what.host.paths;
  auto& to = *r.mutable_paths();
  for (const auto& fault : paths.faults) write_fault(fault, *to.add_faults());
  for (const auto node : paths.stranded) to.add_stranded(node.value());
  to.set_peers(paths.peers);
  to.set_has_second(paths.has_second);
  to.set_is_unsteady(paths.is_unsteady);
  return to_slice(r);
}

std::optional<lease_request> decode_lease_request(const slice& bytes) {
  constexpr int listed_max = 2 * limits::nodes_max;
  pb::LeaseRenewal r;
  if (!parse(r, bytes) || r.paths().faults_size() > listed_max ||
      r.paths().stranded_size() > listed_max)
    return std::nullopt;
  const auto& from = r.paths();
  host_report host{
      {r.drive_sync_ms(), r.drive_silent_ms()},
      {.peers = from.peers(), .has_second = from.has_second(), .is_unsteady = from.is_unsteady()}};
  for (const auto& fault : from.faults()) host.paths.faults.push_back(from_proto(fault));
  for (const auto node : from.stranded()) host.paths.stranded.emplace_back(node);
  host.stuck = {r.stuck_worker().substr(0, stuck_worker::name_max), r.stuck_seconds(),
                r.has_no_thread()};
  host.clock = {r.clock_ms(), r.is_clock_synchronised()};
  return lease_request{node_id{r.node()}, r.incarnation(), r.sent_ns(), std::move(host)};
}

}  // namespace blixard::consensus
