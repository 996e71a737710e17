#include "runtime/images/fetch.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <map>

#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "messages/unique_fd.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/client/client.hpp"
#include "runtime/images/chunk.hpp"

namespace blixard::images {
namespace {

constexpr std::uint32_t chunk_timeout_ms = 20'000;
constexpr int poll_interval_ms = 200;

/// Requests several chunks in parallel and writes them in order. The partial file is therefore
/// always a valid prefix, and its hash is complete when the last chunk arrives.
class transfer {
 public:
  transfer(const fetch_source& from, int fd, std::uint64_t begin, digest& hash,
           const progress_fn& progress)
      : from_(from),
        fd_(fd),
        hash_(hash),
        progress_(progress),
        next_(begin),
        done_(begin),
        write_back_(fd, begin),
        client_({.addresses = from.nodes, .cluster = from.cluster, .tls = from.tls}) {}

  checked run() {
    while (done_ < from_.bytes) {
      while (failure_.code == errc::ok && next_ < from_.bytes &&
             client_.outstanding() < fetch_window)
        request_next();
      if (failure_.code != errc::ok) return tl::unexpected(failure_);
      client_.poll(poll_interval_ms);
      if (!progress_(done_)) return tl::unexpected(interrupted());
    }
    return failure_.code == errc::ok ? checked{} : tl::unexpected(failure_);
  }

 private:
  /// A received range of the file. It is all zeroes except for `data`, which starts at `offset`.
  struct received_range {
    std::uint64_t end = 0;
    std::uint64_t offset = 0;
    std::string data;
  };

  static error interrupted() { return make_error(errc::unavailable, "the node is stopping"); }

  void request_next() {
    pb::Query q;
    auto& read = *q.mutable_file_read();
    read.set_hash(from_.hash);
    read.set_offset(next_);
    const auto length = std::min(fetch_chunk_bytes, from_.bytes - next_);
    read.set_bytes(static_cast<std::uint32_t>(length));
    client_.submit({.kind = frame_kind::local,
                    .body = to_slice(q),
                    .target = {},
                    .timeout_ms = chunk_timeout_ms},
                   [this, at = next_, length](const client::reply& r) { on_chunk(r, at, length); });
    next_ += length;
  }

  void on_chunk(const client::reply& r, std::uint64_t at, std::uint64_t length) {
    if (failure_.code != errc::ok) return;
    if (!r) return fail(r.error());
    const auto chunk = chunk_in(*r);
    if (!chunk) return fail(parse_error(*r));
    const auto end = at + length;
    const bool is_hole = chunk->data.empty() && chunk->offset >= end;
    const bool fits =
        chunk->total == from_.bytes &&
        (is_hole || (chunk->offset >= at && chunk->offset + chunk->data.size() <= end));
    if (!fits)
      return fail(make_error(errc::conflict, "the other node sent the wrong part of the image"));
    const auto offset = is_hole ? end : chunk->offset;
    if (at == done_)
      write(end, offset, chunk->data);
    else
      pending_[at] = {end, offset, std::string{chunk->data}};
    const auto data = std::min(chunk->offset, from_.bytes) / fetch_chunk_bytes * fetch_chunk_bytes;
    if (is_hole && data > next_) {  // skip the rest of the hole
      pending_[next_] = {data, data, {}};
      next_ = data;
    }
    for (auto first = pending_.begin(); first != pending_.end() && first->first == done_;
         first = pending_.erase(first))
      write(first->second.end, first->second.offset, first->second.data);
  }

  static error parse_error(std::span<const std::byte> answer) {
    pb::Answer a;
    const bool is_parsed = a.ParseFromArray(answer.data(), static_cast<int>(answer.size()));
    if (!is_parsed || a.error() == 0)
      return make_error(errc::internal, "the other node sent an invalid response");
    return make_error(static_cast<errc>(a.error()), a.message(), a.hint());
  }

  /// Extends the file to `end` with zeroes, except for `data`, which starts at `offset`.
  void write(std::uint64_t end, std::uint64_t offset, std::string_view data) {
    if (auto written = write_sparse(fd_, offset, data); !written) return fail(written.error());
    const auto data_end = offset + data.size();
    if (data_end < end && ::ftruncate(fd_, static_cast<off_t>(end)) != 0)
      return fail(system_error("cannot set the size of an image"));
    if (!hash_.add_zeroes_until(offset, progress_)) return fail(interrupted());
    hash_.add(data);
    if (!hash_.add_zeroes_until(end, progress_)) return fail(interrupted());
    done_ = end;
    write_back_.written(done_);
  }

  void fail(error why) {
    if (failure_.code == errc::ok) failure_ = std::move(why);
  }

  const fetch_source& from_;
  const int fd_;
  digest& hash_;
  const progress_fn& progress_;
  std::uint64_t next_;  // next offset to request
  std::uint64_t done_;  // the file is written up to this offset
  write_back write_back_;
  std::map<std::uint64_t, received_range> pending_;  // ranges that arrived out of order
  error failure_{.code = errc::ok};
  client::client client_;
};

}  // namespace

checked fetch(const fetch_source& from, const std::string& path, const progress_fn& progress) {
  const unique_fd fd{::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600)};
  if (!fd) return tl::unexpected(system_error("cannot create " + path));
  const auto begin = std::min(size_of(path), from.bytes) / fetch_chunk_bytes * fetch_chunk_bytes;
  digest hash{from.kind};
  auto got = add_file(hash, fd.get(), begin, progress).and_then([&] {
    return transfer{from, fd.get(), begin, hash, progress}.run();
  });
  if (!got) return got;
  if (hash.end() == from.hash) return {};
  ::unlink(path.c_str());
  return tl::unexpected(
      make_error(errc::conflict, "the data from the other nodes has the wrong sha256"));
}

}  // namespace blixard::images
