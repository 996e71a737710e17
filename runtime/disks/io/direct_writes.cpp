#include "runtime/disks/io/direct_writes.hpp"

#include <poll.h>
#include <sys/mman.h>

#include <algorithm>
#include <utility>

#include "messages/check.hpp"

namespace blixard::disks {
namespace {

constexpr std::size_t direct_buffers_bytes = direct_writes::in_flight_max * body_max_bytes;

}  // namespace

bool direct_writes::suit(const replica_file& file, const message_stream::received& m) {
  return m.head.what == verb::write && file.direct_fd() >= 0 && m.body.size() >= size_min_bytes &&
         (m.head.offset | m.body.size()) % page_bytes == 0;
}

direct_writes::direct_writes(int wake, bool may_use_uring)
    : buffers_(buffer::make(direct_buffers_bytes + huge_page_bytes), direct_buffers_bytes,
               huge_page_bytes),
      io_(in_flight_max, wake, may_use_uring) {
  (void)::madvise(buffers_.bytes().data(), direct_buffers_bytes, MADV_HUGEPAGE);
}

direct_writes::~direct_writes() {
  CHECK(empty());
  (void)::madvise(buffers_.bytes().data(), direct_buffers_bytes, MADV_DONTNEED);
}

bool direct_writes::has_room_for(const message_stream::received& m) const noexcept {
  return io_.in_flight() < in_flight_max && std::ranges::none_of(slots_, [&m](const slot& s) {
           return s.file != nullptr && s.head.disk == m.head.disk &&
                  s.head.offset < m.head.offset + m.body.size() &&
                  m.head.offset < s.head.offset + s.bytes;
         });
}

tl::expected<void, error> direct_writes::start(const replica_file& file,
                                               const message_stream::received& m) {
  if (auto ok = file.begin_write(m.head.offset, m.body.size()); !ok) return ok;
  const auto tag =
      static_cast<std::uint32_t>(std::ranges::find(slots_, nullptr, &slot::file) - slots_.begin());
  slots_.at(tag) = {&file, m.head, m.body.size()};
  const auto bytes = buffers_.bytes().subspan(tag * body_max_bytes, m.body.size());
  std::ranges::copy(m.body, bytes.begin());
  io_.submit(tag, {io_queue::transfer::kind::write, file.direct_fd(), m.head.offset, bytes});
  pass_to_kernel();
  return {};
}

std::span<const direct_writes::result> direct_writes::take_results() {
  io_.take_results(ended_);
  pass_to_kernel();  // the rest of a short write
  results_.clear();
  for (const auto [tag, code] : ended_) {
    const auto done = std::exchange(slots_[tag], {});
    results_.push_back({done.head, done.bytes, done.file->end_write(code)});
  }
  return results_;
}

void direct_writes::pass_to_kernel() {
  while (!io_.flush()) (void)::poll(nullptr, 0, 1);
}

}  // namespace blixard::disks
