// The lease actor renews this node's lease with the leader, and writes it to the lease page, which
// the guards read. consensus::local_lease decides when to ask, and how long a grant is valid.
//
//   VM actor ─► lease_terms ─► LeaseRenewal ─► leader ─► lease_granted ─► lease page ─► guards
//
// It runs on the I/O loop, beside Raft, because the VM actor reads files and can wait for a drive.
#pragma once

#include "actors/hosted.hpp"
#include "actors/links.hpp"
#include "metrics/registry.hpp"
#include "runtime/consensus/member/leader_contact.hpp"
#include "runtime/consensus/member/local_lease.hpp"
#include "runtime/guard/shared/lease.hpp"

namespace blixard::actors {

class lease_keeper final : public hosted<lease_actor::base> {
 public:
  static constexpr std::uint64_t tick_ns = 50'000'000;

  lease_keeper(caf::actor_config& config, host* where, const links& to, shared_info& info,
               vm::lease_page page);

  behavior_type make_behavior() override;

 private:
  void set_terms(const lease_terms& terms);
  void tick();
  [[nodiscard]] host_report report(std::uint64_t now_ns) const;
  void request(node_id to, const consensus::lease_request& what);
  void granted(const lease_granted& g);
  void publish();

  const links& to_;
  shared_info& info_;
  vm::lease_page page_;
  consensus::local_lease lease_;
  consensus::leader_contact contact_;
  lease_terms terms_;
  bool had_lease_ = false;
  stuck_worker stuck_;
  metrics::gauge remaining_;
};

}  // namespace blixard::actors
