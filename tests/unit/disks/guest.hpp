// Simulates QEMU and its guest, which access a disk through the relay.
#pragma once

#include <endian.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <cstring>
#include <mutex>
#include <string>

#include "messages/check.hpp"
#include "messages/unique_fd.hpp"
#include "tests/unit/disks/gate.hpp"

namespace blixard::disks::test {

/// An NBD client that sends one request at a time. Thread-safe.
class nbd_client {
 public:
  explicit nbd_client(unique_fd socket) : socket_(std::move(socket)) {
    get(18);  // greeting
    put<std::uint32_t>(3);
    put<std::uint64_t>(0x49484156454F5054);  // "IHAVEOPT"
    put<std::uint32_t>(7);                   // NBD_OPT_GO
    put<std::uint32_t>(6);                   // option length: empty name, no info requests
    put<std::uint32_t>(0);
    put<std::uint16_t>(0);
    for (std::uint32_t type = 3; type == 3;) {
      const auto head = get(20);
      std::memcpy(&type, head.data() + 12, 4);
      type = be32toh(type);
      std::uint32_t size = 0;
      std::memcpy(&size, head.data() + 16, 4);
      const auto body = get(be32toh(size));
      if (type == 3 && body.size() == 12) std::memcpy(&bytes_, body.data() + 2, 8);
    }
    bytes_ = be64toh(bytes_);
  }
  [[nodiscard]] std::uint64_t bytes() const { return bytes_; }

  /// Returns the errno from the server's reply.
  int write(std::uint64_t offset, std::string_view data, bool durable = false) {
    return request(1, durable ? 1 : 0, offset, static_cast<std::uint32_t>(data.size()), data);
  }
  /// begin_write() and end_write() split a write in two, for tests that run the server on the same
  /// thread. They do not allocate.
  void begin_write(std::uint64_t offset, std::string_view data) {
    send(1, 0, offset, static_cast<std::uint32_t>(data.size()), data);
  }
  [[nodiscard]] bool has_reply() const {
    char byte = 0;
    return ::recv(socket_.get(), &byte, 1, MSG_PEEK | MSG_DONTWAIT) == 1;
  }
  void end_write() {
    std::array<char, 16> reply{};
    CHECK_EQ(::recv(socket_.get(), reply.data(), reply.size(), MSG_WAITALL), 16);
  }
  int zeroes(std::uint64_t offset, std::uint32_t length) {
    return request(6, 0, offset, length, {});
  }
  int trim(std::uint64_t offset, std::uint32_t length) { return request(4, 0, offset, length, {}); }
  int flush() { return request(3, 0, 0, 0, {}); }
  int read(std::uint64_t offset, std::uint32_t length, std::string& into) {
    const std::scoped_lock lock{mutex_};
    send(0, 0, offset, length, {});
    const int code = take_reply();
    if (code == 0) into = get(length);
    return code;
  }
  /// Sends a read without waiting for its reply.
  void begin_read(std::uint64_t offset, std::uint32_t length) { send(0, 0, offset, length, {}); }
  /// Receives the reply to one of several reads of `length` bytes.
  void end_read(std::uint32_t length) { get(16 + length); }
  /// Disconnects cleanly, as QEMU does on a normal exit. vanish() simulates a killed QEMU.
  void disconnect() {
    const std::scoped_lock lock{mutex_};
    send(2, 0, 0, 0, {});
    socket_.reset();
  }
  void vanish() { socket_.reset(); }

 private:
  int request(std::uint16_t type, std::uint16_t flags, std::uint64_t offset, std::uint32_t length,
              std::string_view data) {
    const std::scoped_lock lock{mutex_};
    send(type, flags, offset, length, data);
    return take_reply();
  }
  void send(std::uint16_t type, std::uint16_t flags, std::uint64_t offset, std::uint32_t length,
            std::string_view data) {
    put<std::uint32_t>(0x25609513);
    put<std::uint16_t>(flags);
    put<std::uint16_t>(type);
    put<std::uint64_t>(++handle_);
    put<std::uint64_t>(offset);
    put<std::uint32_t>(length);
    put_bytes(data);
  }
  int take_reply() {
    const auto reply = get(16);
    std::uint32_t code = 0;
    std::memcpy(&code, reply.data() + 4, 4);
    std::uint64_t handle = 0;
    std::memcpy(&handle, reply.data() + 8, 8);
    CHECK_EQ(be64toh(handle), handle_);
    return static_cast<int>(be32toh(code));
  }
  template <class T>
  void put(T value) {
    if constexpr (sizeof(T) == 8) value = htobe64(value);
    if constexpr (sizeof(T) == 4) value = htobe32(value);
    if constexpr (sizeof(T) == 2) value = htobe16(value);
    put_bytes({reinterpret_cast<const char*>(&value), sizeof value});
  }
  void put_bytes(std::string_view bytes) {
    while (!bytes.empty()) {
      const auto n = ::send(socket_.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
      CHECK_GT(n, 0);
      bytes.remove_prefix(static_cast<std::size_t>(n));
    }
  }
  std::string get(std::size_t size) {
    std::string all(size, '\0');
    for (std::size_t have = 0; have < size;) {
      const auto n = ::recv(socket_.get(), all.data() + have, size - have, 0);
      CHECK_GT(n, 0);
      have += static_cast<std::size_t>(n);
    }
    return all;
  }

  unique_fd socket_;
  std::mutex mutex_;
  std::uint64_t handle_ = 0;
  std::uint64_t bytes_ = 0;
};

class guest {
 public:
  explicit guest(unique_fd socket) : client_(std::move(socket)) {}
  void write(std::uint64_t offset, std::string_view data) {
    const gate::pass running{gate_};
    CHECK_EQ(client_.write(offset, data), 0);
  }
  void flush() {
    const gate::pass running{gate_};
    CHECK_EQ(client_.flush(), 0);
  }
  /// Simulate QMP "stop" and "cont". stop() returns once no request is in flight.
  void stop() { gate_.close(); }
  void resume_guest() { gate_.open(); }
  [[nodiscard]] gate& requests() { return gate_; }
  [[nodiscard]] nbd_client& client() { return client_; }

 private:
  nbd_client client_;
  gate gate_;
};

}  // namespace blixard::disks::test
