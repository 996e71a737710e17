// Gives each clone of a guest's saved memory its own identity before any user process resumes.
//
//   source   prepare ─► (memory is saved) ─► release
//   clone    (memory is loaded, guest runs) ─► renew
//
// `prepare` starts the clone tool (runtime/vm/clone_tool) in the guest, through the guest agent.
// The tool freezes all other processes and waits for a request, so it is also waiting in every
// clone. In the source VM it waits for at most hold_ms of guest time. In a clone it waits
// indefinitely. It tells the two apart by the UUID of their QEMU. `prepare` also has the agent open
// the tool's files, because that takes a clone longer than any other request.
//
// Each step is a pure state machine like guest_command. The guest's file systems must not be
// frozen; its NICs may be up.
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

/// The names and addresses that distinguish one guest from another.
struct guest_identity {
  struct link {
    std::string mac;  // 6 bytes
    std::string network;
    std::string address;  // empty if the address is assigned by a LAN
    std::string address6;
  };
  std::string uuid;  // the machine's UUID, which is also cloud-init's instance id
  std::string hostname;
  std::vector<link> links;  // in NIC order; a clone has as many as its source
};

/// Returns the identity that a VM's guest should have. `has_links` is true if the guest has the
/// NICs that the cluster assigned.
[[nodiscard]] guest_identity identity_of(const pb::Vm& vm, std::string uuid, bool has_links);

/// The entropy and the time that each clone receives.
struct clone_entropy {
  std::string random;  // 48 bytes
  std::uint64_t unix_ms = 0;

  /// Reads this host's random number generator and clock. Not pure.
  [[nodiscard]] static clone_entropy now();
};

class identity_step {
 public:
  /// An error has one of the codes from Why::COPIES_NEED_AGENT to Why::GUEST_NOT_RENEWED.
  using outcome = tl::expected<void, pb::Why>;

  /// The agent's handles of the clone tool's two files, or none. They are valid until a request has
  /// used them or the guest reboots, and separately in each clone.
  using tool_files = std::vector<std::int64_t>;

  static constexpr std::uint64_t hold_ms = 60'000;
  /// The timeout of each step.
  static constexpr std::uint64_t within_ms = 120'000;
  /// After this long without an answer to `release`, the clone tool is presumed dead.
  static constexpr std::uint64_t release_answer_ms = 5'000;

  /// Freezes the guest's processes. Pause the guest as soon as this succeeds. If it fails, the
  /// memory must not be used for clones.
  [[nodiscard]] static identity_step prepare(agent_sender by, const guest_identity& source,
                                             std::uint64_t now_ms);
  /// Thaws the processes. Call it after every prepare(), once the guest is running again. If it
  /// fails, the processes thaw after hold_ms. Harmless if nothing is frozen. The error
  /// Why::GUEST_NOT_HELD means that the processes are thawed, but the clone tool had died.
  [[nodiscard]] static identity_step release(agent_sender by, std::uint64_t now_ms,
                                             const tool_files& open = {});
  /// Renews the identity of a running clone. If this fails, the clone's processes stay frozen and
  /// it has to be booted instead.
  [[nodiscard]] static identity_step renew(agent_sender by, const guest_identity& clone,
                                           const clone_entropy& fresh, std::uint64_t now_ms,
                                           const tool_files& open = {});

  identity_step(identity_step&&) noexcept;
  identity_step& operator=(identity_step&&) noexcept;
  ~identity_step();

  void work(std::uint64_t now_ms);
  /// Returns when work() must be called, besides after each agent response. 0 means immediately.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;
  /// Returns the result, or nullopt while the step is in progress.
  [[nodiscard]] const std::optional<outcome>& end() const noexcept;
  /// Returns the files that a successful prepare() has opened.
  [[nodiscard]] const tool_files& open_files() const noexcept;

  class step_impl;

 private:
  explicit identity_step(std::unique_ptr<step_impl> how);

  std::unique_ptr<step_impl> impl_;
};

}  // namespace blixard::vm
