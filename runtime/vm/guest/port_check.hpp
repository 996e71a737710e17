// One health check of a VM's port: a connection, and for HTTP one request. It never waits.
//
// The node connects, so where it connects to is never a user's to choose: to the VM's own address
// through the VM's own link, to a port that the VM's QEMU forwards, or, for a process of the host,
// which takes an admin, to 127.0.0.1. Of the answer only the status is looked at.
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

struct way_to_port {
  ipv4 address = 0;
  std::uint16_t port = 0;
  std::string link;  // of the VM; empty: the address is the host's own
};

/// To the port of the VM's check, as the VM runs by `plan`; or why there is none. Pure.
[[nodiscard]] tl::expected<way_to_port, pb::Why> way_to_check(const pb::Vm& vm,
                                                              const launch_plan& plan);

/// Of an answer that begins so; 0: it is no HTTP. Pure.
[[nodiscard]] std::uint32_t http_status_in(std::string_view head) noexcept;

class port_check {
 public:
  /// Of an answer. It is read to its end, since servers complain of a client that leaves early.
  static constexpr std::size_t read_max_bytes = std::size_t{64} * 1024;

  /// `space`: the network namespace that links of VMs are in; empty: the host's.
  /// Errors: this node could not even try.
  [[nodiscard]] static tl::expected<port_check, error> begin(const pb::HealthCheck& check,
                                                             const way_to_port& way,
                                                             const std::string& space);

  [[nodiscard]] int fd() const noexcept { return fd_.get(); }
  /// Whenever fd() has become readable or writable. Nothing: it is not known yet. Else why it has
  /// failed, with the code NOTHING where it has passed. `waited_ms`: its time is over; 0: not yet.
  [[nodiscard]] std::optional<pb::Why> result(std::uint64_t waited_ms);

 private:
  port_check() = default;
  /// False: more is to come.
  [[nodiscard]] bool read_answer();

  unique_fd fd_;
  std::uint32_t port_ = 0;  // as its owner knows it
  int failed_ = 0;          // errno of the connection
  bool connected_ = false;
  std::string request_;  // empty: the connection is all
  std::string head_;
  std::size_t read_bytes_ = 0;
};

}  // namespace blixard::vm
