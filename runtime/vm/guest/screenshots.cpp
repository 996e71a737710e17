#include "runtime/vm/guest/screenshots.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>

#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

void screenshots::handle_request(const pb::ScreenCall& call, screen_handler done,
                                 std::uint64_t now_ms) {
  if (call.id() != 0) {
    const auto kept = std::ranges::find(cached_, call.id(), &screenshot::id);
    if (kept == cached_.end())
      return done(tl::unexpected(
          make_error(errc::conflict, "the screenshot has expired on the node", "try again")));
    kept->expires_ms = now_ms + kept_ms;
    budget_.acknowledge(call.id(), call.offset());
    return done(chunk_of(*kept, call.offset(), now_ms));
  }
  if (waiting_.size() >= waiting_max)
    return done(
        tl::unexpected(error{.code = errc::overloaded,
                             .message = "too many screenshot requests are waiting for this VM",
                             .hint = "try again",
                             .retry_after_ms = pause_ms}));
  auto slot = budget_.reserve_screenshot_slot(now_ms);
  if (!slot) return done(tl::unexpected(std::move(slot.error())));
  waiting_.emplace_back(
      [held = std::move(*slot), handler = std::move(done)](auto got) { handler(std::move(got)); });
  work(now_ms);
}

void screenshots::work(std::uint64_t now_ms) {
  std::erase_if(cached_, [now_ms](const screenshot& p) { return p.expires_ms <= now_ms; });
  if (!waiting_.empty() && in_progress_.empty() && now_ms >= not_before_ms_) {
    in_progress_.swap(waiting_);
    execute_("screendump", std::string{R"({"format": "png", "filename": ")"} + file_name + "\"}",
             [this](const tl::expected<std::string, error>& response) {
               if (response) {
                 finished_dump_.emplace(open_dump());
                 return;
               }
               finished_dump_.emplace(tl::unexpected(
                   make_error(errc::invalid_state,
                              "QEMU could not take a screenshot: " + response.error().message)));
             });
  }
  if (!finished_dump_) return;
  deliver(std::move(*finished_dump_), now_ms);
  finished_dump_.reset();
}

tl::expected<screenshots::screenshot, error> screenshots::open_dump() const {
  const auto path = directory_ + "/" + file_name;
  screenshot made;
  made.file = unique_fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK)};
  struct stat info {};
  if (!made.file || ::fstat(made.file.get(), &info) != 0)
    return tl::unexpected(system_error("cannot read the screenshot from QEMU"));
  ::unlink(path.c_str());
  made.id = random_bits() | 1U;
  made.bytes = static_cast<std::uint64_t>(info.st_size);
  return made;
}

void screenshots::deliver(tl::expected<screenshot, error> made, std::uint64_t now_ms) {
  not_before_ms_ = now_ms + pause_ms;
  bool has_more = false;
  for (const auto& done : std::exchange(in_progress_, {})) {
    auto first = made.and_then([&](const screenshot& p) { return chunk_of(p, 0, now_ms); });
    has_more = has_more || (first && first->data().size() < first->bytes());
    done(std::move(first));
  }
  if (!has_more) return;
  if (cached_.size() >= kept_max)
    cached_.erase(std::ranges::min_element(cached_, {}, &screenshot::expires_ms));
  made->expires_ms = now_ms + kept_ms;
  cached_.push_back(std::move(*made));
}

tl::expected<pb::ScreenPiece, error> screenshots::chunk_of(const screenshot& p,
                                                           std::uint64_t offset,
                                                           std::uint64_t now_ms) {
  if (offset >= p.bytes)
    return tl::unexpected(
        make_error(errc::invalid_argument, "the offset is past the end of the screenshot"));
  std::string data(budget_.reserve(p.id, offset, p.bytes - offset, now_ms), '\0');
  if (auto ok = read_at(p.file.get(), offset, std::as_writable_bytes(std::span{data}),
                        "cannot read the screenshot from QEMU");
      !ok)
    return tl::unexpected(ok.error());
  pb::ScreenPiece chunk;
  chunk.set_id(p.id);
  chunk.set_bytes(p.bytes);
  chunk.set_data(std::move(data));
  return chunk;
}

void screenshots::close_all() {
  const auto why = make_error(errc::invalid_state, "the VM exited before the screenshot was taken");
  for (auto* all : {&in_progress_, &waiting_})
    for (const auto& done : std::exchange(*all, {})) done(tl::unexpected(why));
  finished_dump_.reset();
  cached_.clear();
}

std::optional<std::uint64_t> screenshots::deadline() const {
  std::optional<std::uint64_t> first;
  if (!waiting_.empty() && in_progress_.empty()) first = not_before_ms_;
  for (const auto& p : cached_) first = std::min(first.value_or(UINT64_MAX), p.expires_ms);
  return first;
}

}  // namespace blixard::vm
