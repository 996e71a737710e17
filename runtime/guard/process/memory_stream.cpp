#include "runtime/guard/process/memory_stream.hpp"

#include <sys/socket.h>

#include <array>
#include <cerrno>
#include <nlohmann/json.hpp>
#include <utility>

#include "messages/check.hpp"
#include "runtime/base/os/system.hpp"

namespace blixard::vm {
namespace {

using nlohmann::json;

constexpr const char* stream_name = R"({"fdname": "memory"})";
constexpr const char* stream_uri = R"({"uri": "fd:memory"})";
constexpr std::size_t dump_block_bytes = 262'144;
/// This is short, because the guard does not check its lease meanwhile.
constexpr timeval dump_block_wait{.tv_sec = 0, .tv_usec = 5'000};

/// Without the return path, the source reports `completed` even if the target rejected the stream.
std::string capabilities_for(bool answers, bool throttles) {
  const auto one = [](const char* name, bool on) {
    return json{{"capability", name}, {"state", on}};
  };
  return json{{"capabilities",
               {one("events", true), one("return-path", answers), one("auto-converge", throttles)}}}
      .dump();
}

std::uint64_t statistic(const json& object, const char* key) {
  const auto at = object.find(key);
  return at != object.end() && at->is_number_unsigned() ? at->get<std::uint64_t>() : 0;
}

}  // namespace

memory_stream::memory_stream(guard_monitor& qemu, memory_state& state, bool incoming)
    : qemu_(qemu), state_(state), holds_guest_(incoming), published_holds_(incoming) {
  if (incoming) qemu_.mark_paused_for_memory();
}

void memory_stream::send(unique_fd to, send_options how, std::uint64_t now_ms) {
  if (holds_guest_) return;
  state_ = {};
  state_.status = step::flowing;
  holds_guest_ = is_sender_ = true;
  is_set_up_ = false;
  cancel_reason_.clear();
  stream_ = std::move(to);
  now_ms_ = progress_ms_ = now_ms;
  poll_ms_ = now_ms + poll_interval_ms;
  switchover_ms_ = how.switchover_ms;
  how.pauses_first ? qemu_.hold(guard_monitor::cause::memory) : qemu_.hold_for_memory();
  constexpr auto unlimited = std::uint64_t{1} << 40U;  // QEMU's default is 1 Gbit/s
  const json parameters{{"max-bandwidth", how.bandwidth == 0 ? unlimited : how.bandwidth},
                        {"downtime-limit", switchover_ms_},
                        {"cpu-throttle-initial", 30},
                        {"cpu-throttle-increment", 20}};
  run({{"migrate-set-capabilities", capabilities_for(how.answers, !how.pauses_first)},
       {"migrate-set-parameters", parameters.dump()},
       {"getfd", stream_name, true},
       {"migrate", stream_uri}});
}

void memory_stream::receive(unique_fd from, bool answers) {
  if (!holds_guest_ || state_.status != step::none) return;
  state_.status = step::flowing;
  stream_ = std::move(from);
  // The node announces the guest's NICs once the guest runs here, so QEMU's announcements are not
  // needed. But with zero rounds, QEMU 7.2 frees a timer and crashes at the guest's next reset or
  // shutdown.
  run({{"migrate-set-capabilities", capabilities_for(answers, false)},
       {"migrate-set-parameters", R"({"announce-rounds": 1})"},
       {"getfd", stream_name, true},
       {"migrate-incoming", stream_uri}});
}

/// Runs the commands one at a time and stops at a failure, because each depends on those before it.
void memory_stream::run(std::vector<command> rest) {
  if (rest.empty()) {
    if (!is_sender_) stream_.reset();  // so that the sender sees when QEMU closes it
    return;
  }
  if (!cancel_reason_.empty()) return fail(cancel_reason_);
  const command next = std::move(rest.front());
  rest.erase(rest.begin());
  qemu_.execute_qmp(next.name, next.arguments, next.with_stream ? stream_.get() : -1,
                    [this, later = std::move(rest)](const auto& answer) {
                      answer ? run(later) : fail("QEMU: " + answer.error().message);
                    });
}

void memory_stream::cancel(const std::string& reason) {
  if (state_.status != step::flowing || !is_sender_ || !cancel_reason_.empty()) return;
  cancel_reason_ = reason;
  if (::shutdown(stream_.get(), SHUT_RDWR) != 0 && errno == ENOTSOCK)
    qemu_.execute_qmp("migrate_cancel", {}, -1, [](const auto&) {});
}

void memory_stream::handle(const std::vector<qmp_message>& events) {
  for (const auto& event : events) {
    if (event.name != "MIGRATION" || state_.status != step::flowing) continue;
    const auto status = json_text(event.text, "status");
    if (status == "completed") mark_complete();
    if (status != "failed" && status != "cancelled") continue;
    qemu_.execute_qmp("query-migrate", {}, -1, [this](const auto& answer) {
      const auto message = answer ? json_text(*answer, "error-desc") : std::string{};
      fail(!cancel_reason_.empty() ? cancel_reason_
           : message.empty()       ? "the memory stream was interrupted"
                                   : message);
    });
  }
}

void memory_stream::mark_complete() {
  state_.status = step::complete;
  state_.left_bytes = 0;
  stream_.reset();
  qemu_.mark_paused_for_memory();
  if (is_sender_)
    qemu_.execute_qmp("query-migrate", {}, -1, [this](const auto& answer) {
      if (answer && state_.status == step::complete) parse_stats(*answer);
    });
}

void memory_stream::fail(const std::string& reason) {
  if (state_.status != step::flowing) return;
  state_.status = step::failed;
  state_.reason = reason;
  stream_.reset();
  if (!is_sender_) return;
  qemu_.execute_qmp("closefd", stream_name, -1,
                    [](const auto&) {});  // in case `migrate` never took it
  holds_guest_ = false;
  qemu_.release_guest(guard_monitor::cause::memory);
}

void memory_stream::resume_guest() {
  if (state_.status != step::complete) return;
  state_ = {};
  holds_guest_ = false;
  dump_.reset();
  qemu_.release_guest(guard_monitor::cause::memory);
}

void memory_stream::parse_stats(std::string_view text) {
  const auto all = json::parse(text, nullptr, false);
  const auto ram = all.find("ram");
  if (ram == all.end()) return;
  // QEMU has no such statistics during its setup.
  if (!std::exchange(is_set_up_, true) || statistic(*ram, "transferred") != state_.sent_bytes)
    progress_ms_ = now_ms_;
  state_.sent_bytes = statistic(*ram, "transferred");
  state_.left_bytes = statistic(*ram, "remaining");
  state_.total_bytes = statistic(*ram, "total");
  state_.rounds = static_cast<std::uint32_t>(statistic(*ram, "dirty-sync-count"));
  state_.throttle_percent = static_cast<std::uint32_t>(statistic(all, "cpu-throttle-percentage"));
}

void memory_stream::set_switchover(std::uint64_t ms) {
  if (is_sending() && std::exchange(switchover_ms_, ms) != ms)
    qemu_.execute_qmp("migrate-set-parameters", json{{"downtime-limit", ms}}.dump(), -1,
                      [](const auto&) {});
}

bool memory_stream::tick(std::uint64_t now_ms) {
  now_ms_ = now_ms;
  if (const auto due = deadline(); due && *due <= now_ms) {
    poll_ms_ = now_ms + poll_interval_ms;
    if (const auto limit_ms = is_set_up_ ? silence_ms : setup_ms; now_ms >= progress_ms_ + limit_ms)
      cancel("nothing could be sent for " + std::to_string(limit_ms / 1000) + " s");
    if (!std::exchange(is_query_pending_, true))
      qemu_.execute_qmp("query-migrate", {}, -1, [this](const auto& answer) {
        is_query_pending_ = false;
        if (answer && state_.status == step::flowing) parse_stats(*answer);
      });
  }
  const bool same = published_ == state_ && published_holds_ == holds_guest_;
  if (!same) published_ = state_;
  published_holds_ = holds_guest_;
  return !same;
}

std::optional<std::uint64_t> memory_stream::deadline() const {
  return is_sender_ && state_.status == step::flowing ? std::optional{poll_ms_} : std::nullopt;
}

// ------------------------------------------------------------------ digest

void memory_stream::make_digest() {
  if (state_.status != step::complete || dump_ || !state_.digest.empty()) return;
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0) {
    state_.reason = system_error("cannot read the memory").message;
    return;
  }
  dump_ = unique_fd{ends[0]};
  const unique_fd qemu_end{ends[1]};
  CHECK(::setsockopt(ends[0], SOL_SOCKET, SO_RCVTIMEO, &dump_block_wait, sizeof(timeval)) == 0);
  digest_ = {};
  qemu_.execute_qmp("getfd", R"({"fdname": "dump"})", qemu_end.get(), [](const auto&) {});
  qemu_.execute_qmp("dump-guest-memory",
                    R"({"paging": false, "detach": true, "protocol": "fd:dump"})", -1,
                    [this](const auto& answer) {
                      if (answer || state_.status != step::complete) return;
                      dump_.reset();
                      state_.reason = "cannot read the memory: " + answer.error().message;
                    });
}

/// Waits briefly for a whole block, because QEMU writes each page by itself, and a turn of the
/// guard costs far more than hashing one.
void memory_stream::read() {
  if (!dump_) return;
  std::array<char, dump_block_bytes> block{};
  const ssize_t n = ::recv(dump_.get(), block.data(), block.size(), MSG_WAITALL);
  if (n < 0 && (errno == EAGAIN || errno == EINTR)) return;
  if (n > 0) return digest_.feed({block.data(), static_cast<std::size_t>(n)});
  dump_.reset();
  state_.digest = digest_.text();
  if (state_.digest.empty()) state_.reason = "cannot read the memory: QEMU's dump is empty";
}

}  // namespace blixard::vm
