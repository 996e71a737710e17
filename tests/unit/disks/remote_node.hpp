// Simulates the disk side of a remote node: a loopback transport that passes streams to a receiver
// with its own data directory. Also provides a network link to that node that tests can cut.
#pragma once

#include <fcntl.h>
#include <poll.h>
#include <sys/mount.h>
#include <sys/socket.h>

#include <atomic>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <functional>
#include <iterator>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "messages/check.hpp"
#include "runtime/consensus/storage/file_identity.hpp"
#include "runtime/disks/io/receiver.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/net/io/socket.hpp"
#include "runtime/net/routing/buffer_pool.hpp"
#include "runtime/net/transport/transport.hpp"

namespace blixard::disks::test {

inline constexpr cluster_id cluster{77};
inline constexpr const char* disk_uuid = "00112233-4455-6677-8899-aabbccddeeff";

/// A temporary directory that the destructor removes.
class directory {
 public:
  directory() {
    std::string name = (std::filesystem::temp_directory_path() / "blixard-disks.XXXXXX").string();
    CHECK(::mkdtemp(name.data()) != nullptr);
    path_ = name;
  }
  ~directory() { std::filesystem::remove_all(path_); }
  directory(const directory&) = delete;
  directory& operator=(const directory&) = delete;
  [[nodiscard]] const std::string& path() const { return path_; }

 private:
  std::string path_;
};

/// A temporary directory on a tmpfs of limited size. Mounting requires privileges, so check
/// is_mounted().
class small_disk {
 public:
  explicit small_disk(std::size_t bytes)
      : mounted_(::mount("none", at_.path().c_str(), "tmpfs", 0,
                         ("size=" + std::to_string(bytes)).c_str()) == 0) {}
  ~small_disk() {
    if (mounted_) ::umount2(at_.path().c_str(), MNT_DETACH);
  }
  small_disk(const small_disk&) = delete;
  small_disk& operator=(const small_disk&) = delete;
  [[nodiscard]] bool is_mounted() const { return mounted_; }
  [[nodiscard]] const std::string& path() const { return at_.path(); }

 private:
  directory at_;
  bool mounted_;
};

inline std::string content(const std::string& path) {
  std::ifstream in{path, std::ios::binary | std::ios::ate};
  std::string all(in ? static_cast<std::size_t>(in.tellg()) : 0, '\0');
  in.seekg(0);
  in.read(all.data(), static_cast<std::streamsize>(all.size()));
  return all;
}
/// Returns one of this process's counters, such as "rchar:".
inline std::uint64_t io_count(const std::string& wanted) {
  std::ifstream io{"/proc/self/io"};
  std::uint64_t count = 0;
  for (std::string name; name != wanted && io >> name >> count;) {
  }
  return count;
}
/// Returns the path of the test disk's data file in `data_dir`.
inline std::string data_in(const directory& data_dir) {
  return directory_of(data_dir.path(), disk_uuid) + "/data";
}
/// Replaces a file with a copy of itself, as restoring a backup with `cp` and `mv` does.
inline void replace_with_copy(const std::string& path) {
  const auto identity_of = [](const std::string& file) {
    return storage::identity_of(unique_fd{::open(file.c_str(), O_RDONLY | O_CLOEXEC)}.get());
  };
  do {  // birth times have the resolution of the kernel's tick
    std::filesystem::remove(path + ".backup");
    std::filesystem::copy_file(path, path + ".backup");
  } while (!storage::differ(identity_of(path), identity_of(path + ".backup")));
  std::filesystem::rename(path + ".backup", path);
}

class remote_node final : net::transport_handler {
 public:
  using stream_taker = std::function<void(node_id, std::unique_ptr<net::byte_stream>)>;

  /// A `port` of 0 selects any free port. If `instead` is set, it gets incoming streams in place of
  /// the receiver.
  remote_node(node_id id, receiver::settings settings, std::uint16_t port = 0,
              std::shared_ptr<net::tls_credentials> tls = {}, stream_taker instead = {})
      : receiver_(std::move(settings)), instead_(std::move(instead)) {
    net::transport_config c;
    c.self = id;
    c.cluster = cluster;
    c.bind = net::address::loopback(port);
    c.tls = std::move(tls);
    net::transport_handler& handler = *this;
    transport_.emplace(loop_, pool_, handler, std::move(c));
    const auto where = transport_->listen();
    CHECK(where.has_value());
    address_ = *where;
    thread_ = std::thread{[this] { loop_.run(); }};
  }
  remote_node(node_id id, const std::string& data_dir, std::uint16_t port = 0,
              std::shared_ptr<net::tls_credentials> tls = {})
      : remote_node(id, receiver::settings{.data_dir = data_dir}, port, std::move(tls)) {}
  remote_node(node_id id, stream_taker instead)
      : remote_node(id, receiver::settings{}, 0, {}, std::move(instead)) {}
  ~remote_node() {
    loop_.stop();
    thread_.join();
    transport_.reset();
  }
  remote_node(const remote_node&) = delete;
  remote_node& operator=(const remote_node&) = delete;

  [[nodiscard]] std::string address() const { return address_.to_string(); }
  [[nodiscard]] std::uint16_t port() const { return address_.port(); }
  [[nodiscard]] receiver& server() { return receiver_; }

 private:
  void on_frames(const net::connection_info&, std::span<const frame_ptr>) override {}
  void on_stream(const net::connection_info& from, std::unique_ptr<net::byte_stream> s) override {
    if (instead_) return instead_(from.node, std::move(s));
    receiver_.serve(from.node, std::move(s));
  }

  receiver receiver_;
  const stream_taker instead_;
  net::loop loop_;
  routing::buffer_pool pool_;
  std::optional<net::transport> transport_;
  net::address address_;
  std::thread thread_;
};

/// A TCP proxy to a loopback port. After cut(), it forwards nothing and notifies neither side.
/// Connections from before the cut stay dead after restore().
class cable {
 public:
  explicit cable(std::uint16_t to)
      : to_(to), listener_(std::move(*net::listen_on(net::address::loopback(0)))) {
    thread_ = std::thread{[this] { run(); }};
  }
  ~cable() {
    ending_ = true;
    thread_.join();
  }
  [[nodiscard]] std::string address() const {
    return net::local_endpoint(listener_.get()).to_string();
  }
  void cut() { cut_ = true; }
  void restore() { cut_ = false; }

 private:
  struct pair {
    unique_fd a, b;
    bool dead = false;
  };
  void run() {
    std::vector<char> buffer(1 << 20);
    while (!ending_) {
      std::vector<pollfd> fds{{listener_.get(), POLLIN, 0}};
      for (auto& p : pairs_) {
        p.dead = p.dead || cut_;
        fds.push_back({p.dead ? -1 : p.a.get(), POLLIN, 0});
        fds.push_back({p.dead ? -1 : p.b.get(), POLLIN, 0});
      }
      (void)::poll(fds.data(), fds.size(), 20);
      std::size_t i = 1;
      for (auto& p : pairs_) {
        if (fds[i++].revents != 0) pass(p.a, p.b, buffer);
        if (fds[i++].revents != 0) pass(p.b, p.a, buffer);
      }
      if (fds[0].revents == 0 || cut_) continue;
      auto accepted = net::accept_one(listener_.get());
      auto on = net::start_connect(net::address::loopback(to_));
      if (accepted && on) pairs_.push_back({std::move(accepted->fd), std::move(*on)});
    }
  }
  void pass(unique_fd& from, unique_fd& to, std::vector<char>& buffer) {
    const auto n = from && to ? ::recv(from.get(), buffer.data(), buffer.size(), 0) : -1;
    if (n < 0 && errno == EAGAIN) return;
    if (n <= 0) {
      from.reset();
      to.reset();
      return;
    }
    for (ssize_t sent = 0; sent < n && !cut_ && !ending_;) {
      const auto more =
          ::send(to.get(), buffer.data() + sent, static_cast<std::size_t>(n - sent), MSG_NOSIGNAL);
      if (more > 0) sent += more;
      if (more < 0 && errno != EAGAIN) return;
      pollfd p{to.get(), POLLOUT, 0};
      if (more < 0) (void)::poll(&p, 1, 20);
    }
  }

  const std::uint16_t to_;
  unique_fd listener_;
  std::list<pair> pairs_;
  std::atomic<bool> cut_{false};
  std::atomic<bool> ending_{false};
  std::thread thread_;
};

}  // namespace blixard::disks::test
