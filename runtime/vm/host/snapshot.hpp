// Keeps a point in time of a VM's disks readable while the guest continues to write.
//
//   before   device ─► disk
//   taken    device ─► filter ─► disk        old data is copied to `saved` before each write
//                        └─ view ─► NBD      the node reads the old content (disk_view.hpp)
//
// The point in time is the insertion of the copy-before-write filters, which takes milliseconds. If
// the guest has an agent, its file systems are frozen for that time. The guest is also paused if it
// has several disks, or if the relay keeps a mark, so that all of them refer to the same instant. A
// guest write never waits longer than `write_timeout_s` for slow storage; instead the snapshot
// fails. The added block nodes are always removed again, if necessary by the next supervisor.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/disks/files/disk_view.hpp"
#include "runtime/guard/shared/passed_files.hpp"
#include "runtime/guard/shared/qmp.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/guest/agent.hpp"
#include "runtime/vm/host/warm_files.hpp"

namespace blixard::vm {

/// The result of a snapshot. While the view's lease exists, a stopped VM cannot start, and a
/// running one cannot migrate.
struct snapshot_info {
  disks::vm_view view;
  std::optional<saved_memory> memory = {};  // if requested; from the same instant as the disks
};

struct snapshot_request {
  std::string tenant;
  std::string vm;
  std::string target;                     // prefix of the memory files
  std::string saved;                      // prefix of temporary files, which are removed at the end
  std::function<bool()> should_continue;  // polled until the result
  std::function<void(tl::expected<snapshot_info, error>)> done;  // called once, on any thread
  /// Includes the guest's memory. If that is impossible, the whole snapshot fails.
  bool memory = false;
  disks::mark_request mark = {};
  std::uint64_t freeze_ms = 60'000;  // how long the guest may take to freeze its file systems
};

class disk_snapshot {
 public:
  static constexpr int write_timeout_s = 5;
  /// How often clear() tries to remove the block nodes, at intervals of 100 ms.
  static constexpr int clear_attempts_max = 50;
  /// The usual time that a pause request needs to take effect.
  static constexpr std::uint64_t settle_ms = 50;
  /// The socket of QEMU's NBD server, in the VM's directory.
  static constexpr const char* socket_name = "snapshot.sock";
  /// QEMU's names of a disk's block node and of its guest device.
  struct place {
    std::string node;
    std::string device;
  };
  struct guest {
    std::function<void(const file_command&, qmp_client::answer_handler)> execute;
    // False resumes the guest; unset if the guest is not running.
    std::function<void(bool pause)> pause_guest;
    std::function<std::uint64_t()> now_ms;
    guest_agent* agent = nullptr;  // the connection, even if no agent is running
    /// Set if the guest is paused because its memory was saved. Called after the filters are
    /// inserted, to resume the guest. Calls back once with the saved memory, unless the snapshot is
    /// destroyed first.
    std::function<void(std::function<void(tl::expected<saved_memory, error>)>)> save_memory = {};
    std::string directory = {};  // QEMU's working directory
    /// Asks the relay to keep the request's mark, and returns how far it has come. Unset if the
    /// disks have no change maps.
    std::function<void()> keep_mark = {};
    std::function<std::optional<mark_step>()> marking = {};
    /// Returns how often the guest has been resumed.
    std::function<std::uint64_t()> resumes = {};
    /// Returns true if the user has requested a pause, so that the agent may not answer.
    std::function<bool()> is_pausing = [] { return false; };
  };

  /// `places` describes the first disks of the view. The remaining disks are small,
  /// and are copied as files while the guest is paused.
  disk_snapshot(std::vector<place> places, guest g);
  ~disk_snapshot();
  disk_snapshot(const disk_snapshot&) = delete;
  disk_snapshot& operator=(const disk_snapshot&) = delete;

  void start(snapshot_request order, snapshot_info info);
  /// Removes the block nodes that an interrupted snapshot has left.
  void clear();
  void tick(std::uint64_t now_ms);
  /// Returns nullopt once the snapshot has finished and its result has been delivered.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;
  /// Ends the snapshot early if its reader allows that (view_lease::is_revocable), or if `insists`.
  void revoke(bool insists = false);
  /// Resumes and thaws the guest, if this snapshot has paused or frozen it.
  void release_guest();
  /// Returns true while this snapshot keeps the guest paused.
  [[nodiscard]] bool holds_guest() const noexcept { return holds_guest_; }

 private:
  enum class stage : std::uint8_t {
    steps,
    freezing,
    settling,
    marking,
    saving_mark,
    serving,
    clearing,
    thawing,
    ended
  };
  struct step {
    // A QMP command, or connect_device_to: attach the device of disk `arguments` to the node `to`.
    const char* command;
    std::string arguments;
    std::string to;
    passed_file file = {};
  };
  using steps = std::vector<step>;
  [[nodiscard]] steps cleanup_steps() const;
  [[nodiscard]] steps filter_steps() const;
  [[nodiscard]] steps export_steps() const;
  void connect_device(std::size_t disk, const std::string& to, qmp_client::answer_handler done);
  void run(steps all, std::size_t at, bool stop_on_error, const std::function<void()>& then);
  void enter(stage s, std::uint64_t wait_ms);
  void find_agent(const std::function<void()>& then);
  void freeze();
  void pause_if_needed();
  void poll_guest();
  void insert_filters();
  void poll_mark();
  void export_views();
  void serve(bool has_mark);
  [[nodiscard]] tl::expected<void, error> copy_small_disks();
  void fail(error why);
  void end();
  void finish();

  const std::vector<place> block_names_;
  const guest guest_;
  snapshot_request request_;
  snapshot_info info_;
  error failure_{errc::ok, {}, {}, 0};
  stage stage_ = stage::ended;
  guest_agent* agent_ = nullptr;  // set if an agent is listening
  bool thawed_ = false;           // the thaw was requested
  bool holds_guest_ = false;
  std::uint64_t hold_until_ms_ = 0;
  std::uint64_t poll_ms_ = 0;
  int clear_attempts_ = 0;
  std::optional<std::uint64_t> resumes_at_mark_;   // unset if no mark was requested
  std::optional<std::uint64_t> resumes_at_pause_;  // set if the user or a disk error had paused it
  std::weak_ptr<disks::view_lease> lease_;
};

}  // namespace blixard::vm
