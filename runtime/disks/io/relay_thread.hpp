// Carries a guest's writes to the copies of its disks on other nodes: the relay of one VM, as the
// VM's guard owns it.
//
//              ┌───────────────── this thread ──────────────────┐
//   QEMU ─NBD─►│ nbd_server ─► replication::relay ─► link, link ...  │──► keepers on other nodes
//              │                   │   ▲                        │
//              └───────────────────┼───┼────────────────────────┘
//                          jobs    ▼   │        helper thread: reads the files here
//
// What is done when is decided by replication::relay (pure); here are the sockets, files and
// threads. A write allocates nothing, and its data are not copied on their way from socket to
// sockets.
//
// The guard watches updates_fd() and carries out what updates() says. All functions may be called
// by one other thread.
#pragma once

#include <cstdint>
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
    std::string directory;   // DATA/disks/UUID, with its data; whoever starts the VM holds its lock
    unique_fd qemu;          // our end of make_nbd_pair() (nbd.hpp)
    bool unstamped = false;  // nobody expects its files to prove anything: the others' count
  };
  struct settings {
    std::vector<disk> disks;  // 1 to disks_max (wire.hpp)
    node_id self;
    cluster_id cluster;
    tls_files tls;             // none: without TLS
    std::string owner;         // the text of vm.json for the copies
    std::uint64_t lag_ms = 0;  // replication::relay::settings
    // For a guest that comes with its memory: as after close(). QEMU is greeted, nothing is written
    // or dialled, and nobody needs the folders' locks before reopen().
    bool closed = false;
  };

  /// What the guest should do now. It starts paused (QEMU -S).
  enum class guest : std::uint8_t {
    waits,      // it has not begun, and may not yet
    runs,       // QMP cont, unless somebody else has paused it
    is_paused,  // QMP stop, then paused()
  };
  struct updates {
    guest should = guest::waits;
    std::uint32_t pause_request = 0;  // which one, for paused()
    std::optional<replication::wish>
        wish;  // for the cluster to decide; to be repeated while it stands
    std::vector<replication::standing> copies;
    std::string unreadable;  // where QEMU could not read the disk here last, and what became of it
    std::vector<std::string> notes;  // for the log, each told once
    bool finished = false;           // after qemu_ended(): there is nothing to wait for any more
    bool closed = false;             // after close(), until reopen()
  };

  /// Opens the files and starts the thread. Errors: a file or certificate that cannot be used.
  [[nodiscard]] static tl::expected<std::unique_ptr<relay_thread>, error> start(settings s);
  /// At once, whatever is under way: copies that have not everything will be known as such.
  ~relay_thread();
  relay_thread(const relay_thread&) = delete;
  relay_thread& operator=(const relay_thread&) = delete;

  /// As applied on this node; the last one counts.
  void decide(replication::decision d);
  /// QMP stop has returned, and there was no cont since. `pause_request`: of the news that asked.
  void paused(std::uint32_t pause_request);
  /// The guest is to get other disks: it stands still, and its disks are closed as after an end in
  /// order. Then come reopen() and decide().
  void close();
  /// What the guest has from here on; it goes on when the cluster knows that it writes. Of a disk
  /// that it had before `qemu` may be empty: then QEMU goes on with the socket that it has. `disks`
  /// as in settings. What cannot be opened is a note, and closed() stays.
  void reopen(std::vector<disk> disks);
  /// As replication::relay::spare_guest. It ends with reopen(), too.
  void spare_guest(bool spared);
  /// Its node has no lease, and others may write to the copies by now. Until it has one again
  /// nothing happens here, and no time passes: no message leaves, also none that was on its way,
  /// nothing is stamped or wished for.
  void freeze(bool frozen);
  /// QEMU's process is gone, and nobody else holds its ends of the sockets.
  void qemu_ended();

  /// Readable when there is news.
  [[nodiscard]] int updates_fd() const noexcept;
  [[nodiscard]] updates take_updates();

 private:
  class impl;
  explicit relay_thread(std::unique_ptr<impl> i);
  std::unique_ptr<impl> impl_;
};

}  // namespace blixard::disks
