// Joins the plain puts, and the gets, that wait on one connection into one frame each, and splits
// the answers again (messages/key_batches.hpp). Internal to client_lane.cpp.
//
// It never waits in order to fill a batch: the lane closes the open batches whenever it writes, and
// before it appends any other frame, so that commands keep their order.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "messages/frame.hpp"
#include "messages/key_batches.hpp"

namespace blixard::client {

class batcher {
 public:
  /// A node queues no larger request while it verifies a new token.
  static constexpr std::size_t batch_max_bytes = 63 * limits::KiB;
  /// A batch has one deadline, so its operations' deadlines may differ by no more than this.
  static constexpr std::uint32_t deadline_slack_ms = 5;

  enum class verdict : std::uint8_t { added, not_batched, close_first };
  /// Adds a request to the open batch of its kind. A closed batch accepts any that can be batched.
  [[nodiscard]] verdict add(const frame_header& h, const slice& body);
  /// Returns the number of requests in the open batch of that kind.
  [[nodiscard]] std::size_t size_of(frame_kind kind) const noexcept {
    return open_[kind == frame_kind::query ? 1 : 0].operations.size();
  }
  [[nodiscard]] bool has_open_batch() const noexcept {
    return !open_[0].operations.empty() || !open_[1].operations.empty();
  }

  struct closed_batch {
    frame_header header;
    slice body;
  };
  /// Closes one open batch, and returns its frame. Precondition: has_open_batch().
  [[nodiscard]] closed_batch close_one();

  /// Returns true if this is the answer to a batch. Then call next_answer() while is_answering().
  [[nodiscard]] bool begin_answer(const frame_header& h, std::string_view body);
  [[nodiscard]] bool is_answering() const noexcept { return answered_ < answering_.size(); }
  struct answer {
    frame_header header;
    std::string_view body;  // empty if the request must be sent again, by itself
  };
  /// Returns the next operation's answer, or nothing if the batch's answer is malformed.
  [[nodiscard]] std::optional<answer> next_answer();

 private:
  struct open_batch {
    frame_header first;
    std::vector<batches::operation> operations;
    std::vector<slice> bodies;  // what the operations point to
    std::vector<request_id> requests;
    std::size_t bytes = 0;
  };

  std::array<open_batch, 2> open_;  // puts, gets
  /// The requests of each unanswered batch. A batch's frame has the ID of its first request. The
  /// node answers every frame, at the latest at its deadline.
  std::vector<std::vector<request_id>> sent_;
  std::vector<request_id> answering_;
  std::size_t answered_ = 0;
  frame_header answer_header_;
  batches::answer_reader answers_;
};

}  // namespace blixard::client
