// A fake node for client tests. It listens on loopback, answers the hello, records requests, and
// answers them when the test calls answer(). It runs on the test's thread: turn() does all the work
// that is possible without blocking.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "messages/frame.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/endpoint.hpp"

namespace blixard::client::test {

class fake_node {
 public:
  struct received_request {
    int connection = -1;
    frame_header header;
    std::string body;

    [[nodiscard]] pb::Command command() const;
    [[nodiscard]] pb::Query query() const;
  };

  explicit fake_node(std::uint64_t id = 1);
  ~fake_node();
  fake_node(const fake_node&) = delete;
  fake_node& operator=(const fake_node&) = delete;

  [[nodiscard]] endpoint where() const;
  /// Accepts connections, answers hellos and records requests, without blocking.
  void turn();

  /// The requests received, oldest first. The test removes those it has handled.
  std::deque<received_request> requests;
  /// If true, the node reads its connections but never answers the hello.
  bool mute = false;
  /// If true, the node does not answer pings.
  bool hangs = false;
  /// If not empty, the node refuses the hello with this error message.
  std::string refuse_with;
  /// The leader that answers name as having served the request; 0 means that the request was not
  /// forwarded.
  std::uint64_t leader = 0;
  std::uint32_t cluster_level = 0;  // for the hello
  std::uint64_t connections_seen = 0;
  /// The number of those connections that the client has closed.
  std::uint64_t connections_ended = 0;

  void answer(const received_request& to, pb::Answer a);
  /// Sends `bytes` unchanged on every connection.
  void send_raw(const std::string& bytes);
  /// Closes every connection. The listener stays open until stop_listening().
  void drop_connections();
  void stop_listening();

 private:
  struct peer;
  void read_from(int key, peer& p);

  std::uint64_t id_;
  int listener_ = -1;
  std::uint16_t port_ = 0;
  int next_key_ = 0;
  std::map<int, std::unique_ptr<peer>> peers_;
};

}  // namespace blixard::client::test
