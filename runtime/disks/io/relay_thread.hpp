// The relay of one VM, as its guard uses it: a thread that performs all I/O of the guest's
// replicated disks.
//
//              ┌──────────────────── this thread ────────────────────┐
//   QEMU ─NBD─►│ nbd_server ─► replication::relay ─► link, link ...  │──► replica servers on
//              └─────┼─────────────┼─────────────────────────────────┘    other nodes
//           io_queue ▼             ▼ helper thread: comparisons, copies and stamps
//                   the local files
//
// The pure replication::relay makes all decisions; this layer provides sockets, files and threads.
// A read or write allocates no memory.
//
// The guard polls updates_fd() and acts on the result of take_updates(). One other thread may call
// the member functions.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::disks {

class relay_thread {
 public:
  struct disk {
    std::string directory;   // DATA/disks/UUID; the caller must hold its lock
    unique_fd qemu;          // the server's socket from make_nbd_pair() (nbd.hpp)
    bool unstamped = false;  // has no stamp yet; only the other disks' stamps count
  };
  struct settings {
    std::vector<disk> disks;  // 1 to disks_max (wire.hpp)
    node_id self;
    cluster_id cluster;
    tls_files tls;             // empty: no TLS
    std::string owner;         // the contents of vm.json for the replicas
    std::uint64_t lag_ms = 0;  // how far a replica may lag; 0 means synchronous
    // Starts in the same state as after close(), for an incoming live migration. The NBD handshake
    // completes, but nothing is written or dialled, and the disks' locks are not needed until
    // reopen().
    bool closed = false;
    std::uint64_t checkpoint_every_ms = 20'000;  // how often the change maps are saved
  };

  /// The state in which the guard must keep the guest. QEMU starts paused (-S).
  enum class guest : std::uint8_t {
    waits,      // the guest has not started and must not start yet
    runs,       // send QMP cont, unless the guest is paused for another reason
    is_paused,  // send QMP stop, then call paused()
  };
  /// The progress of keep_mark().
  enum class mark_step : std::uint8_t { refused, set, saved };
  struct updates {
    guest should = guest::waits;
    std::uint32_t pause_request = 0;                // identifies the pause; pass it to paused()
    std::optional<replication::proposal> proposal;  // for the cluster; resend it while it is set
    std::vector<replication::replica_status> replicas;
    std::string unreadable;            // the last failed local read, and its outcome
    std::vector<node_id> slow;         // the nodes whose drives have been slow lately
    std::string drive_error;           // if set, the local drive has failed: kill QEMU
    std::vector<std::string> notes;    // log lines, each returned once
    bool finished = false;             // after qemu_ended(): the relay may be destroyed
    bool closed = false;               // close() has completed; true until reopen()
    std::uint64_t drained_opener = 0;  // see replication::relay::drained_opener()
    replication::mark_id mark = 0;     // from the last keep_mark()
    mark_step marking = mark_step::refused;
  };

  /// Opens the files and starts the thread. Fails if a file or certificate is unusable.
  [[nodiscard]] static tl::expected<std::unique_ptr<relay_thread>, error> start(settings s);
  /// Stops immediately, even with writes in flight. Incomplete replicas are detected at the next
  /// start.
  ~relay_thread();
  relay_thread(const relay_thread&) = delete;
  relay_thread& operator=(const relay_thread&) = delete;

  /// Passes the latest decision that this node has applied. It replaces any unprocessed one.
  void decide(replication::decision d);
  /// Reports that QMP stop has returned and no cont was sent since. `pause_request` is the value
  /// from the update that requested the pause.
  void paused(std::uint32_t pause_request);
  /// Pauses the guest and closes its disks as after a clean shutdown, so that the set of disks can
  /// change. Call reopen() and decide() afterwards.
  void close();
  /// Opens a new set of disks. The guest resumes once the cluster has recorded them as open. For a
  /// disk that was open before, QEMU keeps its existing socket; `qemu` is empty, or a second socket
  /// that shows the file's new size. If a disk cannot be opened, the error is added to `notes` and
  /// `closed` stays true.
  void reopen(std::vector<disk> disks);
  /// Keeps a mark in all disks (kept_marks.hpp). The guest must stay paused until it is `set`.
  void keep_mark(replication::mark_id mark, replication::mark_id spared);
  /// Keeps the relay from pausing the guest during a live migration. reopen() resets this.
  void suppress_pauses(bool suppressed);
  /// Freezes the relay while the node has no lease, because another node may be writing to the
  /// replicas. While frozen, the relay sends nothing (queued data is discarded), writes no stamps,
  /// makes no proposals, and its clock stops.
  void freeze(bool frozen) const { freeze_switch()(frozen); }
  /// Returns freeze() as a function for any thread. It takes no lock, and may outlive the relay.
  [[nodiscard]] std::function<void(bool)> freeze_switch() const;
  /// Reports that QEMU has exited and no other process holds its ends of the sockets.
  void qemu_ended();

  /// Becomes readable when take_updates() has something new.
  [[nodiscard]] int updates_fd() const noexcept;
  [[nodiscard]] updates take_updates();

 private:
  class impl;
  explicit relay_thread(std::unique_ptr<impl> i);
  std::unique_ptr<impl> impl_;
};

}  // namespace blixard::disks
