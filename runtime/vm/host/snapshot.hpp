// A snapshot of a VM's disks whose guest goes on writing.
//
//   before   device ─► disk
//   taken    device ─► filter ─► disk           what is written over goes to `saved` first
//                        └─ view ─► target      all of the disk as it was, in the background
//
// It is taken when the filters are put in, which takes milliseconds. Where the guest has an agent,
// that holds its file systems still for so long; a guest with several disks stands still, so that
// they are all of one moment. The guest never waits for a slow target for longer than `give_up_s`:
// then the snapshot is of no use, and it says so. Whatever happens, all of it is taken out again;
// what an earlier supervisor has left goes when there is a new one.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/guard/shared/qmp.hpp"
#include "runtime/vm/guest/agent.hpp"
#include "runtime/vm/host/warm_files.hpp"

namespace blixard::vm {

struct snapshot_disk {
  std::string name;  // of one that was attached; empty: the VM's own
  std::uint64_t bytes = 0;
  // The copy of it; of a VM that does not run: the disk, of which there is none. Empty: it is a new
  // one, with nothing in it yet.
  std::string file;
};

/// What came of a snapshot.
struct snapshot_info {
  std::uint64_t vm = 0;
  std::vector<snapshot_disk> disks;  // its own first
  bool frozen = false;               // the guest's agent held its file systems still
  /// The VM does not run, and its disks are still to be copied: it waits while this is held.
  std::shared_ptr<void> still;
  std::optional<saved_memory> memory = {};  // where that was ordered: of the moment of the disks
};

struct snapshot_order {
  std::string tenant;
  std::string vm;
  std::string target;  // new files: this with "-0", "-1", ... behind it
  std::string saved;   // others, of use until it is done
  std::function<bool(std::uint64_t done, std::uint64_t total)> progress;  // false: give up
  std::function<void(tl::expected<snapshot_info, error>)> done;           // once, from any thread
  /// With the memory of its guest, or not at all: the error says why that cannot be.
  bool memory = false;
};

class disk_snapshot {
 public:
  static constexpr int give_up_s = 5;
  /// By then a guest stands still that was told to.
  static constexpr std::uint64_t settle_ms = 50;
  /// QEMU's names of a disk, and of what the guest sees of it.
  struct place {
    std::string node;
    std::string device;
  };
  struct guest {
    std::function<void(const char* command, std::string arguments, qmp_client::answer_handler)>
        execute;
    std::function<void(bool still)> pause_guest;  // or go on; empty: it does not run
    std::function<std::uint64_t()> now_ms;
    guest_agent* agent = nullptr;  // the channel to it, whether there is one or not
    /// Of a guest that stands still, since its memory was saved: lets it go on once the disks are
    /// taken. Calls back once, with that memory, unless the snapshot is gone by then.
    std::function<void(std::function<void(tl::expected<saved_memory, error>)>)> save_memory = {};
  };

  /// `places`: of the first of facts.disks. Those behind them are small, and are copied as files
  /// while the guest stands still.
  disk_snapshot(std::vector<place> places, guest g);
  ~disk_snapshot();
  disk_snapshot(const disk_snapshot&) = delete;
  disk_snapshot& operator=(const disk_snapshot&) = delete;

  void start(snapshot_order order, snapshot_info info);
  /// Takes out what an earlier one has left.
  void clear();
  void tick(std::uint64_t now_ms);
  /// Nothing: it has ended, and was told so.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;
  /// The guest goes on, if it was kept from that.
  void let_go();
  /// That the guest stands still is its doing.
  [[nodiscard]] bool holds_guest() const noexcept { return holds_; }

 private:
  enum class stage : std::uint8_t { steps, freezing, settling, copying, thawing, ended };
  struct step {
    const char* command;  // or connect_device, of the disk `arguments`, to `to`
    std::string arguments;
    std::string to;
  };
  using steps = std::vector<step>;
  [[nodiscard]] steps taking_out() const;
  [[nodiscard]] steps filters() const;
  [[nodiscard]] steps copies() const;
  void connect_device(std::size_t disk, const std::string& to, qmp_client::answer_handler done);
  void run(steps all, std::size_t at, bool all_must_work, const std::function<void()>& then);
  void enter(stage s, std::uint64_t wait_ms);
  void find_agent(const std::function<void()>& then);
  void freeze();
  void settle();
  void look_at_guest();
  void take();
  void copy();
  [[nodiscard]] tl::expected<void, error> copy_small_disks();
  void look();
  void fail(error why);
  void end();
  void tell();

  const std::vector<place> places_;
  const guest guest_;
  snapshot_order order_;
  snapshot_info info_;
  error failure_{errc::ok, {}, {}, 0};
  stage stage_ = stage::ended;
  guest_agent* agent_ = nullptr;  // where one listens
  bool thawed_ = false;           // was told to
  bool holds_ = false;
  std::uint64_t hold_until_ms_ = 0;
  std::uint64_t look_ms_ = 0;
};

}  // namespace blixard::vm
