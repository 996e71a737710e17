#include "runtime/cli/commands/data/upload.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>

#include "messages/limits.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/cli/core/file_stream.hpp"
#include "runtime/cli/core/node_job.hpp"

namespace blixard::cli {
namespace {

// Small enough that the allocators on both sides reuse the memory. Faulting in new pages would cost
// more than the transfer.
constexpr std::size_t chunk_bytes = 256 * limits::KiB;
constexpr int upload_window = 8;
constexpr std::uint32_t try_again_ms = 1000;
constexpr int tries_max = 30;
constexpr std::uint64_t stat_block_bytes = 512;  // the unit of st_blocks

/// Derives the upload id. It includes `offset`, because several ranges of one file may be uploaded.
std::uint64_t upload_id(const std::string& path, const struct stat& info, std::uint64_t offset) {
  const auto absolute_path = std::filesystem::absolute(path).lexically_normal().string();
  return hash_text(absolute_path + '\0' + std::to_string(info.st_size) + '\0' +
                   std::to_string(info.st_mtim.tv_sec) + '.' +
                   std::to_string(info.st_mtim.tv_nsec)) +
         offset;
}

void replace_all_in(std::string& text, const std::string& what, const std::string& to) {
  for (auto at = text.find(what); at != std::string::npos; at = text.find(what, at + to.size()))
    text.replace(at, what.size(), to);
}

}  // namespace

tl::expected<void, error> upload::open(std::uint64_t offset, std::uint64_t bytes) {
  is_range_ = true;
  offset_ = offset;
  size_ = bytes;
  return open();
}

tl::expected<void, error> upload::open() {
  const auto path = expand_home(path_, home_directory());
  file_ = unique_fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK)};
  struct stat info {};
  if (!file_ || ::fstat(file_.get(), &info) != 0)
    return tl::unexpected(make_error(errno == ENOENT ? errc::not_found : errc::invalid_argument,
                                     path + ": " + system_text()));
  const bool is_device = is_range_ && S_ISBLK(info.st_mode);
  if (!is_device && (!S_ISREG(info.st_mode) || info.st_size == 0))
    return tl::unexpected(
        make_error(errc::invalid_argument, path + " is empty, or not a regular file"));
  if (!is_range_) size_ = static_cast<std::uint64_t>(info.st_size);
  allocated_ = std::min(size_, static_cast<std::uint64_t>(info.st_blocks) * stat_block_bytes);
  // A block device has no reliable modification time, so data from an earlier attempt may be stale.
  id_ = is_device ? random_bits() : upload_id(path, info, offset_);
  return {};
}

void upload::open(read_fn from, std::uint64_t bytes) {
  stream_ = std::move(from);
  size_ = allocated_ = bytes;
  id_ = random_bits();
}

task::step upload::start(node_id on, pb::Upload::Purpose purpose) {
  node_ = on;
  purpose_ = std::move(purpose);
  return query_offset();
}

/// Asks for the node's offset by sending a chunk without data. Data that the node already has is
/// not sent again, and a node without enough space rejects the upload before any data is sent.
task::step upload::query_offset() {
  failed_.reset();
  is_in_order_ = true;
  sent_bytes_.reset();
  ++in_flight_;
  pb::Query q;
  q.mutable_upload()->set_id(id_);
  q.mutable_upload()->set_total(size_);
  q.mutable_upload()->set_takes(allocated_);
  *q.mutable_upload()->mutable_purpose() = purpose_;
  return send_one(node_query(q, node_, timeout_ms_));
}

std::optional<task::step> upload::finish(command_result r) {
  end_ = with_local_path(std::move(r), path_);
  return std::nullopt;
}

/// Several chunks are in flight, and the node accepts them only in order. If one is lost, all later
/// chunks are dropped too. The upload then waits for their replies and continues from the node's
/// offset.
std::optional<task::step> upload::on_reply(const reply& r) {
  auto got = result_of(r);
  --in_flight_;
  if (got.ok()) {
    const auto done = got.answer->job().done_bytes();
    node_ = got.node;
    tries_ = 0;
    is_in_order_ = is_in_order_ && (!sent_bytes_ || done > confirmed_bytes_);
    confirmed_bytes_ = done;
    if (!sent_bytes_) sent_bytes_ = done;
  } else if (!failed_) {
    failed_ = got;
  }
  if (!failed_ && is_in_order_ && *sent_bytes_ < size_)
    return stream_ ? send_from_stream() : send_from_file();
  if (in_flight_ > 0) return task::step{.what = task::step::kind::send};
  if (failed_ && is_transient_failure(*failed_) && ++tries_ <= tries_max)
    return task::step{.what = task::step::kind::wait, .wait_ms = try_again_ms};
  if (failed_) return finish(std::move(*failed_));
  if (confirmed_bytes_ == size_ && !stream_ && has_file_changed())
    return finish(
        result_of(make_error(errc::conflict, path_ + " changed during the upload", "try again")));
  if (confirmed_bytes_ < size_) return query_offset();
  if (confirmed_bytes_ > size_)
    return finish(
        result_of(make_error(errc::conflict, path_ + " was truncated during the upload")));
  return finish(std::move(got));
}

bool upload::has_file_changed() const {
  struct stat info {};
  return ::fstat(file_.get(), &info) != 0 ||
         (S_ISREG(info.st_mode) &&
          upload_id(expand_home(path_, home_directory()), info, offset_) != id_);
}

request upload::chunk_request(std::string data, std::uint64_t zeroes) {
  pb::Query q;
  auto& chunk = *q.mutable_upload();
  chunk.set_id(id_);
  chunk.set_offset(*sent_bytes_);
  *chunk.mutable_purpose() = purpose_;
  *sent_bytes_ += data.size() + zeroes;
  chunk.set_zeroes(zeroes);
  chunk.set_data(std::move(data));
  ++in_flight_;
  return node_query(q, node_, timeout_ms_);
}

task::step upload::send_from_stream() {
  if (*sent_bytes_ == stream_bytes_read_) {
    auto chunk = stream_(chunk_bytes);
    if (!chunk) return finish_with(chunk.error());
    awaits_stream_ = !*chunk;
    if (awaits_stream_) return wait_for_stream();
    latest_chunk_ = std::move(**chunk);
    stream_bytes_read_ += latest_chunk_.size();
  }
  if (*sent_bytes_ + latest_chunk_.size() != stream_bytes_read_)
    return finish_with(
        make_error(errc::unavailable, "the node lost part of the upload", "try again"));
  return send_one(chunk_request(latest_chunk_));
}

task::step upload::send_from_file() {
  task::step out{.what = task::step::kind::send};
  while (in_flight_ < upload_window && *sent_bytes_ < size_) {
    std::string data(std::min<std::uint64_t>(chunk_bytes, size_ - *sent_bytes_), '\0');
    const auto size = read_up_to(file_.get(), offset_ + *sent_bytes_,
                                 std::as_writable_bytes(std::span{data}), path_);
    if (size != data.size())
      return finish_with(
          make_error(errc::invalid_argument,
                     size ? path_ + ": truncated during the upload" : size.error().message));
    const auto end = offset_ + *sent_bytes_ + data.size();
    const auto next = std::min(skip_holes(file_.get(), end, data.size()), offset_ + size_);
    out.send.push_back(chunk_request(std::move(data), next - end));
  }
  out.progress = progress_text("uploading", subject_, confirmed_bytes_, size_);
  return out;
}

command_result with_local_path(command_result r, const std::string& path,
                               const std::string& placeholder) {
  replace_all_in(r.failure.message, placeholder, path);
  // Hints put the path in single quotes, where a shell does not expand ~.
  auto quoted = expand_home(path, home_directory());
  replace_all_in(quoted, "'", "'\\''");
  replace_all_in(r.failure.hint, placeholder, quoted);
  return r;
}

}  // namespace blixard::cli
