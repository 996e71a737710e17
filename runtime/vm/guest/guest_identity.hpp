// Makes each copy of a guest's memory a machine of its own, before any program of its user goes on.
//
//   source   prepare ─► (its memory is saved) ─► release
//   copy     (the memory is loaded, and runs) ─► renew
//
// `prepare` gives the guest, through its agent, a small program: the keeper
// (runtime/vm/clone_tool). That holds all other programs still and waits for an order, so it waits
// in each copy, too. In the source it waits for hold_ms of the guest's running time at most; in a
// copy it never gives up.
//
// Each step is a pure state machine, which is given a way to ask and the time, as guest_command.
// The guest's file systems must not be frozen; its links may be up. The QEMU of a copy has another
// UUID than that of its source: the keeper knows by that where it is.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/schema/reasons.pb.h"
#include "runtime/vm/guest/agent_work.hpp"

namespace blixard::pb {
class Vm;
}

namespace blixard::vm {

/// Who a guest is.
struct guest_identity {
  struct link {
    std::string mac;  // 6 bytes
    std::string network;
    std::string address;  // empty: it comes from a LAN
    std::string address6;
  };
  std::string uuid;  // the `instance_id` of make_seed()
  std::string hostname;
  std::vector<link> links;  // in the order of its cards; a copy has as many as its source
};

/// `has_links`: the guest has those that the cluster gives it, as for make_seed().
[[nodiscard]] guest_identity identity_of(const pb::Vm& vm, std::string uuid, bool has_links);

/// What no two copies share.
struct fresh_start {
  std::string random;  // 48 bytes
  std::uint64_t unix_ms = 0;

  /// From this host's generator and clock. Not pure.
  [[nodiscard]] static fresh_start now();
};

class identity_step {
 public:
  /// The reason is one of Why::COPIES_NEED_AGENT to Why::GUEST_NOT_RENEWED.
  using outcome = tl::expected<void, pb::Why>;

  static constexpr std::uint64_t hold_ms = 60'000;
  /// Each step has ended after that time.
  static constexpr std::uint64_t within_ms = 120'000;

  /// Stop the guest as soon as this has ended well. If it has not, no copy may be made.
  [[nodiscard]] static identity_step prepare(ask_agent by, const guest_identity& source,
                                             std::uint64_t now_ms);
  /// After every prepare(), once the guest runs again. Where it fails, its programs go on after
  /// hold_ms. Harmless where none is held.
  [[nodiscard]] static identity_step release(ask_agent by, std::uint64_t now_ms);
  /// Once the copy runs. Where it fails, its programs are still held: it has to be booted.
  [[nodiscard]] static identity_step renew(ask_agent by, const guest_identity& copy,
                                           const fresh_start& fresh, std::uint64_t now_ms);

  identity_step(identity_step&&) noexcept;
  identity_step& operator=(identity_step&&) noexcept;
  ~identity_step();

  void work(std::uint64_t now_ms);
  /// When work() is needed, besides when the agent has answered; 0: at once.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;
  /// Nothing: it has not ended.
  [[nodiscard]] const std::optional<outcome>& end() const noexcept;

  class talk;

 private:
  explicit identity_step(std::unique_ptr<talk> how);

  std::unique_ptr<talk> talk_;
};

}  // namespace blixard::vm
