#include "runtime/disks/io/local_jobs.hpp"

#include <unistd.h>

#include <algorithm>
#include <utility>

#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/stamp.hpp"

namespace blixard::disks {

local_jobs::local_jobs(const std::vector<local_disk>& files, const layout& where,
                       std::function<void(local_result)> done)
    : files_(files),
      layout_(where),
      done_(std::move(done)),
      scratch_(range_bytes),
      worker_([this](local_job& job) { run_job(job); }) {}

void local_jobs::run_job(const local_job& job) {
  local_result r;
  r.number = job.number;
  tl::expected<void, error> done;
  switch (job.what) {
    case local_job::kind::compare:
      done = compare(job, r);
      break;
    case local_job::kind::read_ranges:
      layout_.for_each_extent(job.ranges, [&](const place& p, std::uint32_t) {
        if (done) done = read_extent(p, r);
      });
      break;
    case local_job::kind::stamp:
      done = stamp(job.mark);
      break;
  }
  if (!done) r.failure = done.error();
  done_(std::move(r));
}

tl::expected<void, error> local_jobs::compare(const local_job& job, local_result& to) {
  tl::expected<void, error> done;
  to.sums.resize(job.ranges.count);
  layout_.for_each_extent(job.ranges, [&](const place& p, std::uint32_t first) {
    const auto into = std::span{to.sums}.subspan(first, ranges_in(p.length));
    if (done)
      done = checksums_of(files_[p.disk].data.fd.get(), p.offset, p.length, into, scratch_.bytes());
    to.next_data = next_data(files_[p.disk].data.fd.get(), p.offset + p.length);
  });
  return done;
}

/// Holes are sent as `zeroes` requests, so that the replica stays sparse too.
tl::expected<void, error> local_jobs::read_extent(const place& from, local_result& to) {
  const int fd = files_[from.disk].data.fd.get();
  const auto end = from.offset + from.length;
  const auto range_end = [end](std::uint64_t at) {
    return std::min(end, at / range_bytes * range_bytes + range_bytes);
  };
  for (auto at = from.offset; at < end;) {
    const auto data = next_data(fd, at);
    if (data >= range_end(at)) {
      const auto until = data >= end ? end : data / range_bytes * range_bytes;
      to.chunks.push_back({{from.disk, at, until - at}, {}});
      at = until;
      continue;
    }
    auto until = range_end(at);
    while (until < end && next_data(fd, until) < range_end(until)) until = range_end(until);
    const aligned_buffer chunk{until - at};
    if (auto ok = read_at(fd, at, chunk.bytes()); !ok) return ok;
    to.chunks.push_back({{from.disk, at, until - at}, chunk.share()});
    at = until;
  }
  return {};
}

tl::expected<void, error> local_jobs::stamp(const replication::stamp& mark) {
  for (const auto& f : files_) {
    // Skip the sync if only the basis changes, because guest writes wait for that stamp.
    const auto current = read_stamp(f.directory);
    if (current.status == mark.status && current.generation == mark.generation) continue;
    if (auto ok = sync_data(f.data.fd.get(), "cannot sync " + f.directory + "/data"); !ok)
      return ok;
  }
  for (const auto& f : files_)
    if (auto ok = write_stamp(f.directory, mark); !ok) return ok;
  return {};
}

}  // namespace blixard::disks
