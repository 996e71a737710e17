#include "runtime/images/fetch.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <future>
#include <map>
#include <thread>

#include "messages/domain/error_details.hpp"
#include "messages/domain/file_ids.hpp"
#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "messages/unique_fd.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/client/client.hpp"
#include "runtime/disks/files/change_file.hpp"
#include "runtime/disks/files/disk_view.hpp"
#include "runtime/disks/files/extents.hpp"
#include "runtime/disks/replication/relay.hpp"
#include "runtime/images/chunk.hpp"

namespace blixard::images {
namespace {

constexpr std::uint32_t chunk_timeout_ms = 20'000;
constexpr int poll_interval_ms = 200;

error interrupted() { return make_error(errc::unavailable, "the node is stopping"); }

/// Receives a part of the file, which is all zeroes except for `data`, which starts at `offset`.
using part_fn =
    std::function<checked(file_extent part, std::uint64_t offset, std::string_view data)>;

/// Requests several chunks in parallel, and delivers them in order.
class transfer {
 public:
  transfer(const fetch_source& from, part_fn on_part, const progress_fn& progress)
      : from_(from),
        on_part_(std::move(on_part)),
        progress_(progress),
        client_({.addresses = from.nodes, .cluster = from.cluster, .tls = from.tls}) {}

  checked run(file_extent wanted) {
    next_ = done_ = wanted.begin;
    end_ = wanted.end;
    while (done_ < end_) {
      const auto window = from_.limit != nullptr && from_.limit->is_set() ? 2 : fetch_window;
      while (failure_.code == errc::ok && next_ < end_ && client_.outstanding() < window)
        request_next();
      if (failure_.code != errc::ok) return tl::unexpected(failure_);
      client_.poll(poll_interval_ms);
      if (!progress_(done_)) return tl::unexpected(interrupted());
    }
    return failure_.code == errc::ok ? checked{} : tl::unexpected(failure_);
  }

  /// Deletes the file at `path`, and asks the node that sent it to check its own.
  checked reject(const std::string& path) {
    ::unlink(path.c_str());
    pb::Query q;
    q.mutable_file_read()->set_hash(from_.hash);
    q.mutable_file_read()->set_gives_up(true);
    client_.submit({.kind = frame_kind::local,
                    .body = to_slice(q),
                    .target = {},
                    .timeout_ms = chunk_timeout_ms},
                   [](const client::reply&) {});
    while (client_.outstanding() != 0 && progress_(done_)) client_.poll(poll_interval_ms);
    return tl::unexpected(
        make_error(errc::conflict, "the data from the other nodes has the wrong sha256"));
  }

 private:
  /// A received range of the file. It is all zeroes except for `data`, which starts at `offset`.
  struct received_range {
    std::uint64_t end = 0;
    std::uint64_t offset = 0;
    std::string data;
  };

  void request_next() {
    pb::Query q;
    auto& read = *q.mutable_file_read();
    read.set_hash(from_.hash);
    read.set_offset(next_);
    read.set_is_copy(true);
    const auto length = std::min(fetch_chunk_bytes, end_ - next_);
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
    if (from_.limit != nullptr) {
      const thread_watch::idle waiting;
      std::this_thread::sleep_for(from_.limit->reserve(chunk->data.size()));
    }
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
    const auto data = std::min(chunk->offset, end_) / fetch_chunk_bytes * fetch_chunk_bytes;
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
    return error_in(a);
  }

  void write(std::uint64_t end, std::uint64_t offset, std::string_view data) {
    if (auto taken = on_part_({done_, end}, offset, data); !taken) return fail(taken.error());
    done_ = end;
  }

  void fail(error why) {
    if (failure_.code == errc::ok) failure_ = std::move(why);
  }

  const fetch_source& from_;
  const part_fn on_part_;
  const progress_fn& progress_;
  std::uint64_t next_ = 0;  // next offset to request
  std::uint64_t done_ = 0;  // everything before this offset is delivered
  std::uint64_t end_ = 0;
  std::map<std::uint64_t, received_range> pending_;  // ranges that arrived out of order
  error failure_{.code = errc::ok};
  client::client client_;
};

/// Hashes a file on a second thread while it is being written, or at the end if no thread starts.
class background_hash {
 public:
  background_hash(int fd, std::uint64_t size, digest_kind kind)
      : task_([=, this] { return run(fd, size, kind); }),
        has_thread_(worker_.start([this] { task_(); })) {}
  ~background_hash() { written(cancelled); }
  background_hash(const background_hash&) = delete;
  background_hash& operator=(const background_hash&) = delete;

  /// Reports that the file is final up to `end`.
  void written(std::uint64_t end) {
    written_ = end;
    written_.notify_one();
  }
  /// Waits for the digest. Precondition: the whole file has been reported as written.
  tl::expected<std::string, error> end(const progress_fn& progress) {
    if (!has_thread_) task_();
    while (result_.wait_for(std::chrono::milliseconds{poll_interval_ms}) ==
           std::future_status::timeout)
      if (!progress(written_)) return tl::unexpected(interrupted());
    return result_.get();
  }

 private:
  static constexpr std::uint64_t cancelled = UINT64_MAX;

  tl::expected<std::string, error> run(int fd, std::uint64_t size, digest_kind kind) {
    const progress_fn is_wanted = [this](std::uint64_t) { return written_ != cancelled; };
    digest hash{kind};
    for (file_extent part; part.end < size;) {
      {
        const thread_watch::idle waiting;
        written_.wait(part.end);
      }
      part = {part.end, written_};
      if (part.end == cancelled) return tl::unexpected(interrupted());
      if (auto added = add_file(hash, fd, part, is_wanted); !added)
        return tl::unexpected(added.error());
    }
    return hash.end();
  }

  std::atomic<std::uint64_t> written_{0};
  std::packaged_task<tl::expected<std::string, error>()> task_;
  std::future<tl::expected<std::string, error>> result_ = task_.get_future();
  worker worker_{"blixard-hash"};
  const bool has_thread_;
};

const std::string& checksum_of(const fetch_source& file) {
  return kind_of_file(file.hash) == file_kind::hashed ? file.hash : file.checksum;
}

/// Makes a part of the file equal to the received one. Blocks that are equal stay shared.
checked correct_part(int fd, file_extent part, std::uint64_t offset, std::string_view data) {
  for (const auto hole : {file_extent{part.begin, offset}, {offset + data.size(), part.end}})
    if (const int code =
            hole.begin < hole.end ? disks::zero_extent(fd, hole.begin, hole.end - hole.begin) : 0)
      return tl::unexpected(system_error("cannot zero a part of a snapshot", code));
  return data.empty() ? checked{}
                      : disks::write_differences(fd, offset, std::as_bytes(std::span{data}));
}

}  // namespace

/// The file is always a valid prefix.
checked fetch(const fetch_source& from, const std::string& path, const progress_fn& progress) {
  const unique_fd fd{::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600)};
  if (!fd) return tl::unexpected(system_error("cannot create " + path));
  const auto begin = std::min(size_of(path), from.bytes) / fetch_chunk_bytes * fetch_chunk_bytes;
  const bool is_hashed = !checksum_of(from).empty();
  background_hash hash{fd.get(), is_hashed ? from.bytes : 0, from.kind};
  hash.written(begin);
  write_back early{fd.get(), begin};
  const auto append = [&](file_extent part, std::uint64_t offset,
                          std::string_view data) -> checked {
    if (auto written = write_sparse(fd.get(), offset, data); !written) return written;
    if (offset + data.size() < part.end && ::ftruncate(fd.get(), static_cast<off_t>(part.end)) != 0)
      return tl::unexpected(system_error("cannot set the size of an image"));
    // XFS has reserved space beyond the former end of the file, which would stay allocated.
    if (const auto hole = offset + data.size(); hole < part.end)
      (void)::fallocate(fd.get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                        static_cast<off_t>(hole), static_cast<off_t>(part.end - hole));
    early.written(part.end);
    hash.written(part.end);
    return {};
  };
  transfer other_nodes{from, append, progress};
  if (auto got = other_nodes.run({begin, from.bytes}); !got || !is_hashed) return got;
  // Sync now, while the hash is still catching up.
  if (auto synced = sync_data(fd.get(), "cannot sync " + path); !synced) return synced;
  return hash.end(progress).and_then([&](const std::string& actual) {
    return actual == checksum_of(from) ? checked{} : other_nodes.reject(path);
  });
}

checked fetch_with_replica(const fetch_source& from, const std::string& directory,
                           std::uint64_t mark, const std::string& path,
                           const progress_fn& progress) {
  auto done = disks::disk_view::open({.bytes = from.bytes, .file = directory + "/data"},
                                     [&] { return progress(0); })
                  .and_then([&](disks::disk_view replica) {
                    return replica.copy_to(path, [](auto, auto) {});
                  })
                  .map([](bool) {});
  if (!done) return done;
  const unique_fd fd{::open(path.c_str(), O_RDWR | O_CLOEXEC)};
  if (!fd) return tl::unexpected(system_error("cannot open " + path));
  transfer other_nodes{from, std::bind_front(correct_part, fd.get()), progress};
  // The map is read after the copy, so that it covers the writes during the copy.
  auto changed = disks::saved_changes_since(directory, from.bytes, mark, true);
  if (!changed) done = other_nodes.run({0, from.bytes});
  while (done && changed && !changed->empty()) {
    const auto run = changed->take_first(UINT32_MAX);
    done = other_nodes.run({run.first * replication::range_bytes,
                            std::min(run.end() * replication::range_bytes, from.bytes)});
  }
  if (!done || checksum_of(from).empty()) return done;
  return hash_file(path, progress, from.kind).and_then([&](const std::string& actual) {
    return actual == checksum_of(from) ? checked{} : other_nodes.reject(path);
  });
}

}  // namespace blixard::images
