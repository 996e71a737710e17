// A relay for one disk whose replica is in another process. The caller of write() runs the relay's
// event loop, so the entire cost of a request is measured on the calling thread.
#pragma once

#include <sys/eventfd.h>

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <utility>

#include "runtime/disks/io/relay_shell.hpp"
#include "tests/unit/disks/child.hpp"
#include "tests/unit/disks/guarded_vm.hpp"
#include "tests/unit/disks/guest.hpp"

namespace blixard::disks::test {

class relay_by_hand {
 public:
  static constexpr std::uint64_t disk_bytes = 512 * limits::MiB;

  relay_by_hand() {
    cluster_.add_copy(2, "127.0.0.1:" + node_.await("\n"));
    auto pair = make_nbd_pair();
    relay_thread::settings s{
        .disks = {}, .self = node_id{1}, .cluster = cluster, .tls = {}, .owner = "{}"};
    s.checkpoint_every_ms = 3'600'000;  // a checkpoint allocates
    s.disks.push_back({disk_->directory(), std::move(pair->first)});
    auto shell = relay_shell::open(std::move(s), wake_.get(), is_frozen_);
    CHECK(shell.has_value());
    shell_ = std::move(*shell);
    commands_.decided = cluster_.decided();
    std::atomic<bool> connected{false};
    std::thread hello{[&] {  // the NBD handshake needs both ends to run
      client_.emplace(std::move(pair->second));
      connected = true;
    }};
    while (!connected || shell_->updates().should != relay_thread::guest::runs) {
      const std::uint64_t one = 1;
      CHECK_EQ(::write(wake_.get(), &one, sizeof one), static_cast<ssize_t>(sizeof one));
      turn();
      if (shell_->updates().proposal) cluster_.carry_out(*shell_->updates().proposal);
      commands_.decided = cluster_.decided();
    }
    hello.join();
  }

  /// Writes 4 KiB through the NBD socket to the remote node, and waits for the reply.
  void write() {
    client_->begin_write(at_++ % 1024 * data_.size(), data_);
    while (!client_->has_reply()) turn();
    client_->end_write();
  }
  [[nodiscard]] bool is_replicated() const { return cluster_.is_in_sync(2); }

 private:
  void turn() {
    shell_->wait();
    shell_->turn(commands_);
  }

  directory local_dir_, remote_dir_;
  child node_{{DISKS_TEST_NODE, remote_dir_.path(), "0"}};
  small_cluster cluster_{disk_bytes};
  tl::expected<replica_file, error> disk_ =
      replica_file::open(local_dir_.path(), disk_uuid, disk_bytes, "{}");
  unique_fd wake_{::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
  const std::atomic<bool> is_frozen_{false};
  std::unique_ptr<relay_shell> shell_;
  relay_shell::commands commands_;
  std::optional<nbd_client> client_;
  const std::string data_ = std::string(4096, 'x');
  std::uint64_t at_ = 0;
};

}  // namespace blixard::disks::test
