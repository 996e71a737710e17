// What the kernel says of its network, in its own messages (netlink): lists of what there is, and
// news of what changes. Commands go by the tools (tools.hpp), but for connections (flows.hpp).
#pragma once

#include <cstdint>
#include <cstring>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "messages/unique_fd.hpp"

namespace blixard::network {

/// What begins there, as the kernel has it; zeros where `bytes` are too few.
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

/// What a message has besides its head. Valid as long as the message is.
class attributes {
 public:
  explicit attributes(std::string_view all) noexcept : all_(all) {}
  /// Empty: there is none.
  [[nodiscard]] std::string_view find(unsigned type) const noexcept;
  template <class T>
  [[nodiscard]] T number(unsigned type) const {
    return read_as<T>(find(type));
  }
  /// Without the zero at its end.
  [[nodiscard]] std::string text(unsigned type) const;

 private:
  std::string_view all_;
};

/// As a part of a request.
[[nodiscard]] std::string attribute(std::uint16_t type, std::string_view value);

struct kernel_message {
  std::uint16_t type = 0;
  std::uint32_t sender = 0;  // mostly the pid of the program that has caused it; 0: none
  std::string_view body;     // the head that is usual for the type, then attributes
};

/// One socket, for the network namespace of the thread that opens it. Lists are of what `request`
/// says, where the kernel knows that (since 4.20), else longer.
class netlink {
 public:
  using listener = std::function<void(const kernel_message&)>;

  explicit netlink(int protocol);

  /// Hears news of that group from now on. False: it may not.
  [[nodiscard]] bool join(unsigned group) const;
  /// All of a kind. False: that is not the whole list, since it was changed meanwhile, or the
  /// kernel gives none.
  [[nodiscard]] bool list(std::uint16_t type, std::string_view request, const listener& each);
  /// The answer is the error's number; 0: it is done.
  int command(std::uint16_t type, std::string_view request);
  /// What has come since, without waiting. False: some of it was lost.
  bool take_updates(const listener& each);
  /// For poll().
  [[nodiscard]] int fd() const noexcept { return fd_.get(); }

 private:
  bool send(std::uint16_t type, std::uint16_t flags, std::string_view request);
  [[nodiscard]] std::string_view receive(int flags);

  unique_fd fd_;
  std::uint32_t number_ = 0;  // of the last request
  std::vector<char> buffer_;
};

}  // namespace blixard::network
