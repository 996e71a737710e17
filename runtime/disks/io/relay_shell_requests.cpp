// The part of relay_shell that serves QEMU's requests. A write or flush goes to the local file and
// to the relay at the same time, and is answered when both have completed it.
//
//   read ──────────────────► answer      if the local read fails, another replica is asked
//   block status ──────────► answer
//   write ─────────► flush ─► answer     the flush only if the request must be durable
//   zeroes                               like a write, but in parts
//   trim                                 like zeroes, but each part starts where data is found
#include <sys/mman.h>

#include <algorithm>
#include <cerrno>
#include <span>
#include <utility>
#include <vector>

#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/extents.hpp"
#include "runtime/disks/io/relay_shell.hpp"

namespace blixard::disks {
namespace {

using transfer = io_queue::transfer;

/// One TRIM can span 2 GiB, which would block a replica for long and exceed the allowed lag.
constexpr std::uint64_t zeroes_part_bytes = 16 * limits::MiB;
constexpr std::size_t small_read_max_bytes = 128 * limits::KiB;
constexpr std::uint64_t keep_buffers_ms = 5'000;

/// A large read goes into a huge page, so that the disk gets it as one request.
aligned_buffer buffer_for_read(routing::buffer_pool& pool, std::size_t size) {
  if (size <= small_read_max_bytes) return {pool.acquire(size + page_bytes), size};
  aligned_buffer large{pool.acquire(2 * huge_page_bytes), size, huge_page_bytes};
  (void)::madvise(large.bytes().data(), huge_page_bytes, MADV_HUGEPAGE);
  return large;
}

/// Returns the memory of the free buffers to the kernel, except for the smallest class. Returns
/// false if some are in use. Freeing them instead would leave the memory to the allocator.
bool release_free_buffers(routing::buffer_pool& pool) {
  const auto classes = pool.stats().classes;
  std::vector<ref<buffer>> taken;
  bool is_all = true;
  for (const auto& c : std::span{classes}.subspan(1)) {
    is_all = is_all && c.in_use == 0;
    for (auto left = c.owned - c.in_use; left > 0; --left) {
      const aligned_buffer pages{taken.emplace_back(pool.acquire(c.capacity_bytes)),
                                 c.capacity_bytes - page_bytes};
      (void)::munlock(pages.bytes().data(), pages.bytes().size());  // a guard locks its heap
      (void)::madvise(pages.bytes().data(), pages.bytes().size(), MADV_DONTNEED);
    }
  }
  return is_all;
}

bool overlap(const place& a, const place& b) noexcept {
  return a.disk == b.disk && a.offset < b.offset + b.length && b.offset < a.offset + a.length;
}

}  // namespace

// ---------------------------------------------------------------- QEMU's connections

/// Drops a connection that has ended, if its disk has another one.
void relay_shell::drop_replaced_servers() {
  if (servers_.size() <= files_.size()) return;
  const auto replaced = std::ranges::find_if(servers_, [this](const server& s) {
    return s.nbd->fd() < 0 && std::ranges::count(servers_, s.disk, &server::disk) > 1 &&
           std::ranges::count(ops_, s.nbd.get(), &op::from) == 0;
  });
  if (replaced != servers_.end()) servers_.erase(replaced);
}

void relay_shell::read_qemu() {
  for (std::size_t i = 0; i < servers_.size(); ++i) {
    auto& nbd = *servers_[i].nbd;
    if ((polled_[first_polled_server + i].revents & ~POLLOUT) == 0 || nbd.fd() < 0) continue;
    if (const auto ok = nbd.read(); !ok) note(ok.error().message);
  }
  read_requests();
}

void relay_shell::read_requests() {
  for (const auto& from : servers_)
    while (!free_ops_.empty()) {
      auto next = from.nbd->next();
      if (!next) break;
      begin(from, std::move(*next));
    }
}

void relay_shell::begin(const server& from, nbd_request r) {
  const auto number = free_ops_.back();
  free_ops_.pop_back();
  auto& o = ops_[number];
  o.from = from.nbd.get();
  o.since_ms = now_ms_;
  o.part = {from.disk, r.offset, r.length};
  if (r.length > page_bytes) release_ms_ = std::min(release_ms_, now_ms_ + keep_buffers_ms);
  o.request = std::move(r);
  switch (o.request.what) {
    case nbd_request::kind::read:
      return begin_read(number);
    case nbd_request::kind::block_status:
      return find_extent(number);
    case nbd_request::kind::write:
      return begin_write(number);
    case nbd_request::kind::zeroes:
    case nbd_request::kind::trim:
      return next_part(number, o.part.offset);
    case nbd_request::kind::flush:
      return begin_flush(number);
  }
}

void relay_shell::answer(std::uint32_t number, int code) {
  auto& o = ops_[number];
  if (is_holding_ && !qemu_ended_) {
    o.is_held = true;
    return held_.push_back({number, code});
  }
  if (o.now == op::step::find_extent)
    o.from->reply_status(o.request, static_cast<std::uint32_t>(o.part.length), o.is_hole);
  else
    o.from->reply(o.request, code);
  o = {};
  free_ops_.push_back(number);
}

/// This does not wait for an idle guest, because one rare request would then keep all buffers.
void relay_shell::release_buffers() {
  release_ms_ = UINT64_MAX;
  for (auto* pool : {&read_buffers_, &write_buffers_})
    if (!release_free_buffers(*pool)) release_ms_ = now_ms_ + keep_buffers_ms;
}

// ---------------------------------------------------------------- steps

void relay_shell::begin_read(std::uint32_t number) {
  auto& o = ops_[number];
  o.now = op::step::read;
  o.request.data = buffer_for_read(read_buffers_, o.part.length);
  if (!drive_error_.empty()) return read_remote(number);
  io_.submit(number, {transfer::kind::read, files_[o.part.disk].data.fd.get(), o.part.offset,
                      o.request.data.bytes()});
}

/// Shortens the op's part to the hole or the data at its start.
void relay_shell::find_extent(std::uint32_t number) {
  auto& o = ops_[number];
  o.now = op::step::find_extent;
  if (!drive_error_.empty()) return answer(number, 0);
  io_.run(number, [&o, &file = files_[o.part.disk].data] {
    auto& part = o.part;
    const auto end = part.offset + part.length;
    if (!reports_holes_cheaply(file.fd.get())) return 0;  // all of it counts as data
    const auto data = std::min(next_data(file.fd.get(), part.offset), end);
    o.is_hole = data - part.offset >= file.alignment;
    const auto until = o.is_hole ? data : next_hole(file.fd.get(), part.offset, end);
    part.length =
        std::max<std::uint64_t>((until - part.offset) / file.alignment, 1) * file.alignment;
    return 0;
  });
}

/// Continues zeroing at byte `from`. Only TRIM may skip holes, because another replica can have
/// data there if a local write has failed.
void relay_shell::next_part(std::uint32_t number, std::uint64_t from) {
  auto& o = ops_[number];
  if (o.request.what == nbd_request::kind::trim && drive_error_.empty())
    return find_data(number, from);
  o.part.offset = from;
  o.part.length = std::min(o.request.offset + o.request.length - from, zeroes_part_bytes);
  begin_write(number);
}

/// Makes the op's part the next piece to trim, from byte `from` on. It is empty if none is left.
void relay_shell::find_data(std::uint32_t number, std::uint64_t from) {
  auto& o = ops_[number];
  o.now = op::step::find_data;
  o.since_ms = now_ms_;
  o.part.offset = from;
  io_.run(number, [&o, &file = files_[o.part.disk].data] {
    const auto end = o.request.offset + o.request.length;
    // On ZFS, trimming a hole is cheaper than finding it, unless it may be very long.
    const auto step = end - o.part.offset >= limits::GiB ? zeroes_part_bytes : 0;
    const auto data = std::min(skip_holes(file.fd.get(), o.part.offset, step), end);
    o.part.offset = data / file.alignment * file.alignment;
    o.part.length = std::min(end - o.part.offset, zeroes_part_bytes);
    return 0;
  });
}

void relay_shell::begin_write(std::uint32_t number) {
  auto& o = ops_[number];
  // Another node may be writing to a closed disk.
  if (exit_reported_ || !files_[o.part.disk].changes) return answer(number, EIO);
  o.now = op::step::write;
  o.since_ms = now_ms_;
  o.sequence = ++last_sequence_;
  o.awaits_file = drive_error_.empty();
  o.awaits_relay = true;
  if (o.awaits_file) write_file_if_allowed(number);
  relay_->write(number, layout_.ranges_of(o.part), now_ms_);
  schedule_checkpoint();
}

/// Records a change in the local map. Returns false if its intent is not durable yet.
bool relay_shell::announce(const place& part) {
  auto& file = files_[part.disk];
  const bool is_announced = file.changes->record(part.offset, part.length);
  touch_change_map(part.disk);
  if (!is_announced && !std::exchange(file.is_saving_intents, true))
    io_.run(first_intents_tag + part.disk,
            [&changes = *file.changes] { return changes.save_intents() ? 0 : EIO; });
  return is_announced;
}

/// Overlapping writes must reach the local file in the order in which the other replicas get them.
void relay_shell::write_file_if_allowed(std::uint32_t number) {
  auto& o = ops_[number];
  auto& file = files_[o.part.disk];
  const bool is_announced = announce(o.part);
  const bool must_wait = !is_announced || std::ranges::any_of(ops_, [&o](const op& other) {
    return other.now == op::step::write && other.awaits_file && other.sequence < o.sequence &&
           overlap(other.part, o.part);
  });
  if (must_wait != std::exchange(o.is_queued, must_wait))
    must_wait ? ++queued_writes_ : --queued_writes_;
  if (must_wait) return;
  const int fd = file.data.fd.get();
  if (o.request.what == nbd_request::kind::write)
    io_.submit(number, {transfer::kind::write, fd, o.part.offset, o.request.data.bytes()});
  else
    io_.run(number, [&part = o.part, fd] { return zero_extent(fd, part.offset, part.length); });
}

void relay_shell::touch_change_map(std::uint8_t disk) {
  auto& file = files_[disk];
  if (!file.changes || file.is_touching || !file.changes->is_touch_due()) return;
  file.is_touching = true;
  io_.run(first_touch_tag + disk, [&changes = *file.changes] {
    changes.touch();
    return 0;
  });
}

void relay_shell::begin_flush(std::uint32_t number) {
  auto& o = ops_[number];
  o.now = op::step::flush;
  o.since_ms = now_ms_;
  o.awaits_file = drive_error_.empty();
  o.awaits_relay = true;
  if (o.awaits_file) io_.submit(number, {transfer::kind::sync, files_[o.part.disk].data.fd.get()});
  relay_->flush(number, now_ms_);
}

/// Continues after a write or flush, once both the local file and the relay have completed it.
void relay_shell::advance(std::uint32_t number) {
  const auto& o = ops_[number];
  if (o.awaits_file || o.awaits_relay) return;
  if (o.error != 0 || o.now == op::step::flush) return answer(number, o.error);
  const auto done = o.part.offset + o.part.length;
  if (done < o.request.offset + o.request.length) return next_part(number, done);
  o.request.durable ? begin_flush(number) : answer(number, 0);
}

// ---------------------------------------------------------------- results from the local files

void relay_shell::process_file_results() {
  io_.take_results(file_results_);
  for (const auto [tag, code] : file_results_) {
    if (tag < first_intents_tag)
      on_file_result(tag, code);
    else if (tag < first_checkpoint_tag)
      on_intents_saved(tag - first_intents_tag, code);
    else if (tag < first_touch_tag)
      on_checkpoint_saved(tag - first_checkpoint_tag, code);
    else
      files_[tag - first_touch_tag].is_touching = false;
  }
  if (file_results_.empty()) return;
  for (std::uint32_t number = 0; number < ops_.size() && queued_writes_ > 0; ++number)
    if (ops_[number].is_queued) write_file_if_allowed(number);
}

void relay_shell::on_file_result(std::uint32_t number, int code) {
  auto& o = ops_[number];
  auto& file = files_[o.part.disk];
  switch (o.now) {
    case op::step::read:
      if (code == 0) {
        relay_->was_read(layout_.ranges_of(o.part));
        return answer(number, 0);
      }
      on_unreadable(layout_.ranges_of(o.part));
      return read_remote(number);
    case op::step::find_extent:
      return answer(number, 0);
    case op::step::find_data:
      return o.part.length == 0 ? advance(number) : begin_write(number);
    case op::step::flush:
      // The kernel reports a failed writeback once, and then treats the lost pages as written.
      file.has_lost_writes = file.has_lost_writes || (code != 0 && !file.data.is_direct);
      if (file.has_lost_writes && code == 0) code = EIO;
      break;
    case op::step::write:
    case op::step::unused:
      break;
  }
  if (code != 0) on_drive_error(system_error("cannot write " + file.directory + "/data", code));
  if (file.changes) file.changes->completed(code == 0);
  touch_change_map(o.part.disk);
  o.error = drive_error_.empty() ? code : 0;
  o.awaits_file = false;
  if (!o.awaits_relay) o.awaits_relay = !relay_->may_acknowledge(number, now_ms_);
  advance(number);
}

void relay_shell::on_intents_saved(std::uint32_t disk, int code) {
  files_[disk].is_saving_intents = false;
  for (std::uint32_t number = 0; number < ops_.size() && code != 0; ++number) {
    auto& o = ops_[number];
    if (!o.is_queued || o.part.disk != disk) continue;
    o.is_queued = false;
    --queued_writes_;
    on_file_result(number, code);
  }
}

}  // namespace blixard::disks
