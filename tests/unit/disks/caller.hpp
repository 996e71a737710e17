// The writing side of the replication protocol, for tests of a replica server.
#pragma once

#include <poll.h>

#include <optional>
#include <string>

#include "messages/uuid.hpp"
#include "runtime/disks/io/link.hpp"
#include "tests/unit/disks/remote_node.hpp"

namespace blixard::disks::test {

inline constexpr std::uint64_t kept_disk_bytes = 4 * limits::MiB;

/// A client that acts as the writing node and sends one request at a time.
class caller {
 public:
  struct reply {
    message head;
    std::string body;
    error failure{.code = errc::ok, .message = {}, .hint = {}};  // set if the connection was lost
  };

  explicit caller(const remote_node& to, std::uint64_t generation = 1,
                  const std::string& uuid = disk_uuid, std::uint64_t bytes = kept_disk_bytes) {
    writer_.self = node_id{1};
    writer_.cluster = cluster;
    writer_.owner = R"({"vm":5})";
    writer_.disks.push_back({uuid_of(uuid), bytes});
    auto ok = link_.dial(node_id{2}, to.address(), generation);
    while (ok && link_.now() != link::state::ready) ok = turn();
    if (!ok) failure_ = ok.error();
  }
  /// Returns the error if the connection failed or was rejected.
  [[nodiscard]] const std::optional<error>& failure() const { return failure_; }
  [[nodiscard]] replication::stamp server_stamp() const { return link_.remote_stamp(); }
  [[nodiscard]] int keepalives() const { return keepalives_; }

  /// Queues a request. The next listen() sends all queued requests together.
  void queue(message m, std::string_view body = {}) {
    m.op = ++op_;
    link_.send(m, slice::copy_of(body));
  }
  reply request(const message& m, std::string_view body = {}) {
    queue(m, body);
    return listen();
  }
  reply listen() {
    for (auto ok = link_.flush(); ok; ok = turn()) {
      auto next = link_.next();
      for (; next && *next && (*next)->head.what == verb::alive; next = link_.next()) ++keepalives_;
      if (!next) return {{}, {}, next.error()};
      if (!*next) continue;
      const auto& payload = (*next)->body;
      return {(*next)->head, {reinterpret_cast<const char*>(payload.data()), payload.size()}};
    }
    return {{}, {}, make_error(errc::unavailable, "gone")};
  }

 private:
  tl::expected<void, error> turn() {
    pollfd p{link_.fd(), link_.events(), 0};
    if (::poll(&p, 1, 20'000) != 1)
      return tl::unexpected(make_error(errc::timeout, "nothing within 20 s"));
    return link_.turn();
  }

  writer_info writer_;
  net::tls_scratch scratch_;
  link link_{writer_, scratch_};
  std::optional<error> failure_;
  std::uint64_t op_ = 0;
  int keepalives_ = 0;
};

inline message write_at(std::uint64_t offset) { return {.what = verb::write, .offset = offset}; }

}  // namespace blixard::disks::test
