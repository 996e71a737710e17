// The large writes of one replica server that are on their way to the drive. They bypass the page
// cache, which costs more to fill and to write back than the transfer itself, and the server
// receives the next write meanwhile.
//
// They complete in any order, so the server starts one only if has_room_for() allows it, and waits
// until none is left before it serves any other request. That includes a buffered write elsewhere
// in the file, because it could dirty a large folio that the kernel must drop for a direct write.
//
// One thread calls all member functions.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/limits.hpp"
#include "runtime/disks/files/direct_io.hpp"
#include "runtime/disks/files/io_queue.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/io/message_stream.hpp"

namespace blixard::disks {

class direct_writes {
 public:
  static constexpr std::size_t size_min_bytes = 256 * limits::KiB;
  static constexpr std::uint32_t in_flight_max = 4;

  struct result {
    message head;
    std::size_t bytes = 0;
    tl::expected<void, error> outcome;
  };

  /// Returns true if a request to `file` should be performed here.
  [[nodiscard]] static bool suit(const replica_file& file, const message_stream::received& m);

  /// The arguments are as for io_queue.
  direct_writes(int wake, bool may_use_uring);
  /// Returns the buffers' memory to the kernel. Precondition: empty().
  ~direct_writes();
  direct_writes(const direct_writes&) = delete;
  direct_writes& operator=(const direct_writes&) = delete;

  [[nodiscard]] bool empty() const noexcept { return io_.in_flight() == 0; }
  /// Returns true if a buffer is free, and no write in flight overlaps this one.
  [[nodiscard]] bool has_room_for(const message_stream::received& m) const noexcept;
  /// Blocks until the write's intent is durable. After an error, there is no result to take.
  /// Precondition: suit() and has_room_for(), and the write lies within the file.
  [[nodiscard]] tl::expected<void, error> start(const replica_file& file,
                                                const message_stream::received& m);
  /// Poll this and `wake` for results. It may be -1.
  [[nodiscard]] int fd() const noexcept { return io_.fd(); }
  /// Returns the writes that have ended. The span is valid until the next call.
  [[nodiscard]] std::span<const result> take_results();

 private:
  struct slot {
    const replica_file* file = nullptr;  // null: the slot is free
    message head;
    std::size_t bytes = 0;
  };

  void pass_to_kernel();

  const aligned_buffer buffers_;  // body_max_bytes for each slot
  std::array<slot, in_flight_max> slots_;
  std::vector<io_queue::result> ended_;
  std::vector<result> results_;
  io_queue io_;
};

}  // namespace blixard::disks
