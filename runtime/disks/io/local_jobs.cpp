#include "runtime/disks/io/local_jobs.hpp"

#include <unistd.h>

#include <algorithm>
#include <utility>

#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/extents.hpp"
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
    : files_(files), layout_(where), done_(std::move(done)), scratch_(range_bytes) {}

bool local_jobs::post(local_job job) {
  for (const auto& file : files_) job.changes.push_back(file.changes);
  return (job.changes.front() || job.what == local_job::kind::stamp) &&
         worker_.post([this, job = std::move(job)] { run_job(job); });
}

void local_jobs::run_job(const local_job& job) {
  local_result r;
  r.number = job.number;
  tl::expected<void, error> done;
  switch (job.what) {
    case local_job::kind::compare:
    case local_job::kind::read_ranges:
      done = read(job, r);
      break;
    case local_job::kind::read_list:
      if (const auto part = read_list_part(files_[job.where.disk].directory, job.where.offset))
        r.chunks.push_back({job.where, slice::copy_of(*part)});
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
  if (!done) r.failure = done.error();
  done_(std::move(r));
}

tl::expected<void, error> local_jobs::work_on_range(const local_job& job, local_result& to) {
  const auto& file = files_[job.where.disk];
  auto& changes = *job.changes[job.where.disk];
  if (job.what == local_job::kind::look_up) {
    to.stored = stored_checksum_of(file.directory, changes, job.where.offset / range_bytes);
    to.is_done = to.stored.sum != 0;
    return {};
  }
  if (job.what == local_job::kind::read_block) {
    const aligned_buffer block{job.where.length};
    if (auto ok = read_at(file.data.fd.get(), job.where.offset, block.bytes()); !ok) return ok;
    to.chunks.push_back({job.where, block.share()});
    to.is_done = job.fix.accepts(block_sum_of(block.bytes()));
    return {};
  }
  if (auto ok = check_data_files(files_); !ok) return ok;
  return repair_block({file.directory, file.data.fd.get(), changes}, job.where.offset,
                      job.data.bytes(), job.fix)
      .map([&to](bool is_done) { to.is_done = is_done; });
}

void local_jobs::update_lists(const local_job& job) {
  if (job.what == local_job::kind::add_to_list) {
    if (lists_.empty()) return;
    return layout_.for_each_extent(job.ranges, [&](const place& p, std::uint32_t first) {
      auto& list = *lists_[p.disk];
      const auto count = ranges_in(p.length);
      list.add_agreed(p.offset / range_bytes, std::span{job.agreed}.subspan(first, count),
                      job.accepts_damage ? nullptr : job.changes[p.disk].get());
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

/// Fails only if a file is gone or has lost its end, which no repair of blocks can help.
tl::expected<void, error> local_jobs::read(const local_job& job, local_result& to) {
  layout_.for_each_extent(job.ranges, [&](const place& p, std::uint32_t first) {
    const auto& file = files_[p.disk];
    const auto other = std::span{job.remote}.subspan(job.remote.empty() ? 0 : first);
    const auto sums = job.what == local_job::kind::read_ranges
                          ? read_extent(p, to)
                          : block_sums_of(file.data.fd.get(), {p.offset, p.offset + p.length},
                                          scratch_.bytes(), other);
    to.sums.insert(to.sums.end(), sums.begin(), sums.end());
    to.next_data = skip_holes(file.data.fd.get(), p.offset + p.length, p.length);
    for (auto one :
         anomalies_in(file.directory, *job.changes[p.disk], p.offset / range_bytes, sums)) {
      one.range += layout_.starts()[p.disk];
      to.anomalies.push_back(one);
    }
  });
  return to.anomalies.empty() ? tl::expected<void, error>{} : check_data_files(files_);
}

/// Holes and ranges of zeroes are sent as `zeroes` requests, so that the replica stays sparse.
/// Returns the checksums, or any_content if there are no stored ones to compare them with.
std::vector<block_sum> local_jobs::read_extent(const place& from, local_result& to) {
  const auto& file = files_[from.disk];
  const auto end = from.offset + from.length;
  if (next_possible_data(file.data.fd.get(), from.offset) >= end) {
    to.chunks.push_back({from, {}});
    return block_sums_of(file.data.fd.get(), {from.offset, end}, scratch_.bytes());
  }
  const bool has_list = mark_of_checksums(file.directory) != 0;
  const aligned_buffer all{from.length};
  std::vector<block_sum> sums(ranges_in(from.length), replication::unreadable_sum);
  for (const auto& part : read_readable_parts(file.data.fd.get(), from.offset, all.bytes())) {
    const auto length = part.end - part.begin;
    add_chunks({from.disk, part.begin, length}, all.share().sub(part.begin - from.offset, length),
               to.chunks);
    for (auto i = ranges_in(part.begin - from.offset); i < sums.size(); ++i) {
      const auto size = std::min<std::uint64_t>(range_bytes, from.length - i * range_bytes);
      if (from.offset + i * range_bytes + size > part.end) break;
      sums[i] = has_list ? block_sum_of(all.bytes().subspan(i * range_bytes, size))
                         : replication::any_content;
    }
  }
  return sums;
}

tl::expected<void, error> local_jobs::stamp(const replication::stamp& mark) {
  if (auto ok = check_data_files(files_); !ok) return ok;
  for (const auto& f : files_) {
    // Skip the sync if only the basis changes, because guest writes wait for that stamp.
    const auto current = read_stamp(f.directory);
    if (current && current->status == mark.status && current->generation == mark.generation)
      continue;
    if (auto ok = sync_data(f.data.fd.get(), "cannot sync " + f.directory + "/data"); !ok)
      return ok;
  }
  for (const auto& f : files_)
    if (auto ok = write_stamp(f.directory, mark); !ok) return ok;
  return {};
}

}  // namespace blixard::disks
