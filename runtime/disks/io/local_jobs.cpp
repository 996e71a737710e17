#include "runtime/disks/io/local_jobs.hpp"

#include <unistd.h>

#include <algorithm>
#include <utility>

#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/io/block_repair.hpp"

namespace blixard::disks {
namespace {

/// Splits the data at `where` into runs of ranges with and without data.
void add_chunks(const place& where, const slice& data, std::vector<local_result::chunk>& to) {
  const auto is_empty_at = [&data](std::size_t at) {
    return is_all_zeroes(data.bytes().subspan(at, std::min(range_bytes, data.size() - at)));
  };
  for (std::size_t begin = 0, end = 0; begin < data.size(); begin = end) {
    const bool is_empty = is_empty_at(begin);
    do end = std::min(end + range_bytes, data.size());
    while (end < data.size() && is_empty_at(end) == is_empty);
    to.push_back({{where.disk, where.offset + begin, end - begin},
                  is_empty ? slice{} : data.sub(begin, end - begin)});
  }
}

}  // namespace

tl::expected<void, error> check_data_files(const std::vector<local_disk>& files) {
  for (const auto& f : files)
    if (auto ok = check_data_file(f.directory, f.data.fd.get(), f.data.bytes); !ok) return ok;
  return {};
}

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
      busy_since_ms_ = monotonic_ms();
      done = stamp(job.mark);
      break;
    case local_job::kind::look_up:
    case local_job::kind::read_block:
    case local_job::kind::repair:
      busy_since_ms_ = monotonic_ms();
      done = work_on_range(job, r);
      break;
    case local_job::kind::begin_list:
    case local_job::kind::add_to_list:
    case local_job::kind::keep_list:
      return update_lists(job);
  }
  busy_since_ms_ = 0;
  if (!done) {
    r.failure = done.error();
    find_unreadable(job, r);
  }
  done_(std::move(r));
}

void local_jobs::find_unreadable(const local_job& job, local_result& to) {
  for (auto range = job.ranges.first; range < job.ranges.end(); ++range)
    if (local_result unused; !compare({.ranges = {range, 1}}, unused))
      to.unreadable.push_back(range);
}

tl::expected<void, error> local_jobs::work_on_range(const local_job& job, local_result& to) {
  const auto& file = files_[job.where.disk];
  if (job.what == local_job::kind::look_up) {
    to.stored = stored_checksum_of(file.directory, *job.changes, job.where.offset / range_bytes);
    to.is_done = to.stored.sum != 0;
    return {};
  }
  const auto is_intact = [&job](std::span<const std::byte> data) {
    return job.fix.intact == 0 || block_sum_of(data) == job.fix.intact;
  };
  if (job.what == local_job::kind::read_block) {
    const aligned_buffer block{job.where.length};
    if (auto ok = read_at(file.data.fd.get(), job.where.offset, block.bytes()); !ok) return ok;
    to.chunks.push_back({job.where, block.share()});
    to.is_done = is_intact(block.bytes());
    return {};
  }
  if (auto ok = check_data_files(files_); !ok || !is_intact(job.data.bytes())) return ok;
  return repair_block({file.directory, file.data.fd.get(), *job.changes}, job.where.offset,
                      job.data.bytes(), job.fix.damaged)
      .map([&to](bool is_done) { to.is_done = is_done; });
}

void local_jobs::update_lists(const local_job& job) {
  if (job.what == local_job::kind::add_to_list) {
    if (lists_.empty()) return;
    return layout_.for_each_extent(job.ranges, [&](const place& p, std::uint32_t first) {
      auto& list = *lists_[p.disk];
      const auto count = ranges_in(p.length);
      for (std::size_t i = 0; i < count && first + i < job.agreed.size(); ++i)
        list.add(p.offset / range_bytes + i, 1, job.agreed[first + i]);
      if (first + count == job.ranges.count)
        list.add(p.offset / range_bytes + count, job.holes, block_sum_of_hole());
    });
  }
  for (const auto& list : std::exchange(lists_, {}))
    if (job.what == local_job::kind::keep_list) list->keep();
  for (const auto& file : files_)
    if (job.what == local_job::kind::begin_list)
      lists_.push_back(std::make_unique<checksum_list>(file.directory, job.kept_mark));
}

tl::expected<void, error> local_jobs::compare(const local_job& job, local_result& to) {
  tl::expected<void, error> done;
  to.sums.resize(job.ranges.count);
  layout_.for_each_extent(job.ranges, [&](const place& p, std::uint32_t first) {
    const auto into = std::span{to.sums}.subspan(first, ranges_in(p.length));
    const auto other = std::span{job.remote}.subspan(job.remote.empty() ? 0 : first);
    if (done)
      done = checksums_of(files_[p.disk].data.fd.get(), p.offset, p.length, into, scratch_.bytes(),
                          other);
    to.next_data = next_data(files_[p.disk].data.fd.get(), p.offset + p.length);
  });
  return done;
}

/// Holes and ranges of zeroes are sent as `zeroes` requests, so that the replica stays sparse.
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
    add_chunks({from.disk, at, until - at}, chunk.share(), to.chunks);
    at = until;
  }
  return {};
}

tl::expected<void, error> local_jobs::stamp(const replication::stamp& mark) {
  if (auto ok = check_data_files(files_); !ok) return ok;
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
