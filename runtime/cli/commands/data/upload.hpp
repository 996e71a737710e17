// Uploads a local file to a node in chunks (internal to the CLI). An interrupted upload is resumed:
// the upload id is derived from the file's path, size and modification time, so the next attempt
// finds the partial upload on the node.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/schema/images.pb.h"
#include "messages/unique_fd.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

class upload {
 public:
  /// `subject` labels the progress line, as in "image web". `path` is the path as the user typed
  /// it.
  upload(std::string subject, std::string path, std::uint32_t timeout_ms)
      : subject_(std::move(subject)), path_(std::move(path)), timeout_ms_(timeout_ms) {}

  /// Opens the whole file. Errors: not_found, invalid_argument.
  [[nodiscard]] tl::expected<void, error> open();
  /// Opens `bytes` bytes of the file or block device, starting at `offset`. Errors: as above.
  [[nodiscard]] tl::expected<void, error> open(std::uint64_t offset, std::uint64_t bytes);
  /// Returns the next bytes of a stream, up to the given number, or nullopt until they have
  /// arrived.
  using read_fn = std::function<tl::expected<std::optional<std::string>, error>(std::size_t)>;
  /// Reads `bytes` bytes from a stream instead of a file. The data is sent as it arrives, so only
  /// the latest chunk can be resent.
  void open(read_fn from, std::uint64_t bytes);
  /// Starts the upload to node `on`, or to the node that the client is connected to if `on` is 0.
  /// @pre open() has succeeded.
  [[nodiscard]] task::step start(node_id on, pb::Upload::Purpose purpose);
  /// Handles a reply and returns the next step. Returns nullopt once the upload has finished; see
  /// end().
  [[nodiscard]] std::optional<task::step> on_reply(const reply& r);
  [[nodiscard]] task::step on_timer() {
    return awaits_stream_ ? send_from_stream() : query_offset();
  }
  /// Returns the result, which is a success if node() has the whole file.
  [[nodiscard]] const command_result& end() const noexcept { return end_; }
  [[nodiscard]] node_id node() const noexcept { return node_; }
  [[nodiscard]] std::uint64_t allocated_bytes() const noexcept { return allocated_; }
  /// Returns pb::Upload.id. The id changes when the file changes.
  [[nodiscard]] std::uint64_t id() const noexcept { return id_; }

 private:
  [[nodiscard]] task::step query_offset();
  [[nodiscard]] task::step send_from_file();
  [[nodiscard]] task::step send_from_stream();
  [[nodiscard]] request chunk_request(std::string data, std::uint64_t zeroes = 0);
  [[nodiscard]] bool has_file_changed() const;
  [[nodiscard]] std::optional<task::step> finish(command_result r);

  const std::string subject_;
  const std::string path_;
  const std::uint32_t timeout_ms_;
  unique_fd file_;
  read_fn stream_;                       // if set, replaces file_
  std::string latest_chunk_;             // the latest chunk from the stream
  std::uint64_t stream_bytes_read_ = 0;  // bytes read from the stream so far
  bool awaits_stream_ = false;
  std::uint64_t id_ = 0;
  std::uint64_t offset_ = 0;  // file offset at which the uploaded range starts
  bool is_range_ = false;
  std::uint64_t size_ = 0;
  std::uint64_t allocated_ = 0;  // bytes of size_ that are allocated, excluding holes
  node_id node_;
  pb::Upload::Purpose purpose_;
  std::optional<std::uint64_t> sent_bytes_;  // bytes sent; unset until the node reports its offset
  std::uint64_t confirmed_bytes_ = 0;        // bytes that the node has confirmed
  int in_flight_ = 0;                        // requests in flight
  bool is_in_order_ = true;                  // false once a chunk is lost
  std::optional<command_result> failed_;
  int tries_ = 0;
  command_result end_;
};

/// Replaces the placeholder `placeholder` with `path` in an error's message and hint. Nodes do not
/// know the name of an uploaded file, so they call it FILE.
[[nodiscard]] command_result with_local_path(command_result r, const std::string& path,
                                             const std::string& placeholder = "FILE");

}  // namespace blixard::cli
