// One health check of a VM's port: a TCP connection and, for HTTP, one request. Never blocks.
//
// The node makes the connection, so users must not be able to choose its destination. The
// destination is the VM's own address through the VM's own tap device, a port that the VM's QEMU
// forwards, or 127.0.0.1 for a process VM (which requires the admin role). Only the status code of
// the response is used.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"
#include "messages/unique_fd.hpp"
#include "runtime/base/text/ipv4.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

struct port_route {
  ipv4 address = 0;
  std::uint16_t port = 0;
  std::string link;  // the VM's tap device; empty if the address is on the host
};

/// Returns how to reach the checked port of a VM that runs with `plan`, or why it is unreachable.
/// Pure.
[[nodiscard]] tl::expected<port_route, pb::Why> route_for_check(const pb::Vm& vm,
                                                                const launch_plan& plan);

/// Parses the status code from the start of a response. Returns 0 if it is not HTTP. Pure.
[[nodiscard]] std::uint32_t http_status_in(std::string_view head) noexcept;

class port_check {
 public:
  /// The response is read up to this size, because servers log errors if a client disconnects
  /// early.
  static constexpr std::size_t read_max_bytes = std::size_t{64} * 1024;

  /// Starts the check. `space` is the network namespace of the tap devices; empty means the host's.
  /// An error means that this node could not attempt the check.
  [[nodiscard]] static tl::expected<port_check, error> begin(const pb::HealthCheck& check,
                                                             const port_route& route,
                                                             const std::string& space);

  [[nodiscard]] int fd() const noexcept { return fd_.get(); }
  /// Call this whenever fd() becomes readable or writable. Returns nullopt while the check is
  /// pending, the code NOTHING if it passed, and otherwise the cause of the failure. Pass the
  /// timeout as `waited_ms` once it has expired, and 0 before.
  [[nodiscard]] std::optional<pb::Why> result(std::uint64_t waited_ms);

 private:
  port_check() = default;
  /// Reads what is available. Returns false if more data is expected.
  [[nodiscard]] bool read_answer();

  unique_fd fd_;
  std::uint32_t port_ = 0;  // the port number that the user configured
  int failed_ = 0;          // errno of the connection attempt
  bool connected_ = false;
  std::string request_;  // empty for a TCP check
  std::string head_;
  std::size_t read_bytes_ = 0;
};

}  // namespace blixard::vm
