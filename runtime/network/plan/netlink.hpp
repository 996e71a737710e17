// A minimal netlink client that dumps kernel objects and receives change notifications. Changes are
// made with the command-line tools (tools.hpp), except for deleting conntrack entries (flows.hpp)
// and renewing floating addresses (floating_addresses.hpp).
#pragma once

#include <cstdint>
#include <cstring>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "messages/unique_fd.hpp"

namespace blixard::network {

/// Reads a T from the start of `bytes`, in host byte order. Returns zeros if `bytes` is too short.
template <class T>
[[nodiscard]] T read_as(std::string_view bytes) {
  T out{};
  if (bytes.size() >= sizeof out) std::memcpy(&out, bytes.data(), sizeof out);
  return out;
}
template <class T>
[[nodiscard]] std::string_view raw_bytes(const T& value) {
  return {reinterpret_cast<const char*>(&value), sizeof value};
}
template <class T>
std::string_view raw_bytes(const T&&) = delete;

/// A view of the attributes that follow a message's header. Valid as long as the message is.
class attributes {
 public:
  explicit attributes(std::string_view all) noexcept : all_(all) {}
  /// Returns an empty view if the attribute is absent.
  [[nodiscard]] std::string_view find(unsigned type) const noexcept;
  template <class T>
  [[nodiscard]] T number(unsigned type) const {
    return read_as<T>(find(type));
  }
  /// Returns a string attribute without its terminating NUL.
  [[nodiscard]] std::string text(unsigned type) const;

 private:
  std::string_view all_;
};

/// Encodes an attribute for a request.
[[nodiscard]] std::string attribute(std::uint16_t type, std::string_view value);

struct kernel_message {
  std::uint16_t type = 0;
  std::uint32_t sender = 0;  // usually the pid of the originating process; 0 if there is none
  std::string_view body;     // the type-specific header, followed by attributes
};

/// A netlink socket in the network namespace of the thread that opens it. Linux 4.20 and later
/// filter dumps by `request`; older kernels return more entries.
class netlink {
 public:
  using listener = std::function<void(const kernel_message&)>;

  explicit netlink(int protocol);

  /// Subscribes to a multicast group. Returns false if that is not permitted.
  [[nodiscard]] bool join(unsigned group) const;
  /// Dumps all objects of a type. Returns false if the dump is incomplete because of a concurrent
  /// change, or if it failed.
  [[nodiscard]] bool list(std::uint16_t type, std::string_view request, const listener& each);
  /// Returns 0 on success, or an errno value.
  int command(std::uint16_t type, std::string_view request, std::uint16_t flags = 0);
  /// Reads the pending notifications without blocking. Returns false if some were lost.
  bool read_notifications(const listener& each);
  /// For poll().
  [[nodiscard]] int fd() const noexcept { return fd_.get(); }

 private:
  bool send(std::uint16_t type, std::uint16_t flags, std::string_view request);
  [[nodiscard]] std::string_view receive(int flags);

  unique_fd fd_;
  std::uint32_t sequence_ = 0;  // sequence number of the last request
  std::vector<char> buffer_;
};

}  // namespace blixard::network
