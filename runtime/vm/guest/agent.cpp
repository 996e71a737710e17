#include "runtime/vm/guest/agent.hpp"

#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <iterator>
#include <nlohmann/json.hpp>

#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {
namespace {

constexpr const char* thaw_command = "guest-fsfreeze-thaw";

std::string line_for_agent(const std::string& command, const std::string& arguments) {
  return R"({"execute":")" + command + '"' +
         (arguments.empty() ? "" : R"(,"arguments":)" + arguments) + "}\n";
}

agent_response agent_error(errc code, const char* why) {
  return tl::unexpected(make_error(code, why));
}

}  // namespace

// ------------------------------------------------------------------ parsing

bool agent_listens(const std::string& chardevs) {
  const auto all = nlohmann::json::parse(chardevs, nullptr, false);
  return all.is_array() && std::any_of(all.begin(), all.end(), [](const nlohmann::json& one) {
           return one.is_object() && one.value("label", nlohmann::json{}) == "agent" &&
                  one.value("frontend-open", nlohmann::json{}) == true;
         });
}

bool agent_reader::should_keep(char c) noexcept {
  const bool is_quote = c == '"' && !escaped_;
  escaped_ = c == '\\' && !escaped_;
  if (!text_bytes_) ++structure_bytes_;
  if (!is_quote) return !text_bytes_ || ++*text_bytes_ <= text_max_bytes;
  if (text_bytes_)
    text_bytes_.reset();
  else
    text_bytes_ = 0;
  return true;
}

std::vector<qmp_message> agent_reader::feed(std::string_view bytes) {
  std::vector<qmp_message> out;
  for (const char c : bytes) {
    if (c == '\n') {
      const bool fits = line_.size() < line_max_bytes && structure_bytes_ <= structure_max_bytes;
      out.push_back(fits ? parse_qmp(line_) : qmp_message{});
      *this = agent_reader{};
    } else if (should_keep(c) && line_.size() < line_max_bytes) {
      line_ += c;
    }
  }
  return out;
}

// ------------------------------------------------------------------ requests

void guest_agent::submit(agent_request request, agent_handler done, std::uint64_t now_ms) {
  if (waiting_.size() >= waiting_max)
    return done(
        agent_error(errc::unavailable, "too many requests are waiting for the guest agent"));
  const auto until_ms = now_ms + request.within_ms;
  waiting_.push_back({std::move(request), std::move(done), until_ms, false});
  due_ms_ = now_ms;
}

void guest_agent::connect(std::uint64_t now_ms) {
  if (fd_) return;
  auto fd = connect_unix(directory_, name_of::agent);
  if (!fd) return;
  fd_ = std::move(*fd);
  watch_(fd_.get());
  used_ms_ = now_ms;
}

void guest_agent::send_urgent(agent_request request, agent_handler done, std::uint64_t now_ms) {
  const auto until_ms = now_ms + request.within_ms;
  waiting_.push_front({std::move(request), std::move(done), until_ms, true});
  due_ms_ = now_ms;
}

/// Drops any queued freeze or thaw, which would otherwise run after the new one and undo it.
void guest_agent::begin_round() {
  ++round_;
  holds_guest_ = true;
  thaw_ms_.reset();
  std::erase_if(waiting_, [](const pending_request& one) { return one.is_freeze_or_thaw; });
}

/// Returns the path of the pending-thaw marker. It is not synced, to keep the freeze short.
std::string guest_agent::thaw_marker_path() const { return directory_ + "/thaw-owed"; }

void guest_agent::remember_thaw() const {
  const unique_fd marker{::open(thaw_marker_path().c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600)};
}

void guest_agent::forget_thaw() const { ::unlink(thaw_marker_path().c_str()); }

bool guest_agent::owes_thaw() const { return ::access(thaw_marker_path().c_str(), F_OK) == 0; }

void guest_agent::resume(std::uint64_t now_ms) {
  if (!holds_guest_ && !thaw_ms_ && owes_thaw()) thaw(now_ms);
}

void guest_agent::freeze(std::uint64_t within_ms, std::uint64_t now_ms) {
  remember_thaw();
  begin_round();
  frozen_.reset();
  send_urgent(
      {.command = "guest-fsfreeze-freeze", .within_ms = within_ms},
      [this](const agent_response& file_systems) {
        frozen_ = file_systems && *file_systems != "0";
      },
      now_ms);
}

void guest_agent::thaw(std::uint64_t now_ms) {
  now_ms_ = now_ms;
  begin_round();
  send_thaw(thaws_max);
}

void guest_agent::send_thaw(int tries_left) {
  send_urgent(
      {.command = thaw_command, .within_ms = thaw_retry_ms},
      [this, tries_left, round = round_](const agent_response& a) {
        if (round != round_) return;
        const bool is_unanswered =
            !a && (a.error().code == errc::timeout || a.error().code == errc::unavailable);
        holds_guest_ = holds_guest_ && is_unanswered && tries_left > 1;
        if (holds_guest_)
          send_thaw(tries_left - 1);
        else if (is_unanswered)  // the guest may be paused, or still busy with the freeze
          thaw_ms_ = now_ms_ + thaw_later_ms;
        else
          forget_thaw();
      },
      now_ms_);
}

void guest_agent::reset() {
  ++round_;
  thaw_ms_.reset();
  if (std::exchange(holds_guest_, false) && fd_) {
    // Best effort, because there may be no later attempt.
    unsent_ += line_for_agent(thaw_command, {});
    write();
  }
  disconnect();
  const auto gone = agent_error(errc::unavailable, "the guest has exited, or its node is stopping");
  const auto all = std::exchange(waiting_, {});
  finish(gone);
  for (const auto& one : all) one.done(gone);
}

// ------------------------------------------------------------------ queue processing

void guest_agent::work(std::uint64_t now_ms) {
  now_ms_ = now_ms;
  due_ms_.reset();
  read();
  if (current_ && now_ms >= current_->until_ms) {
    disconnect();
    finish(agent_error(errc::timeout, "the guest agent does not respond"));
  }
  expire_waiting();
  if (thaw_ms_ && now_ms >= *thaw_ms_) {
    thaw_ms_.reset();
    send_thaw(1);
  }
  begin_next();
  write();
  if (!current_ && !holds_guest_ && now_ms >= used_ms_ + idle_ms) disconnect();
}

std::optional<std::uint64_t> guest_agent::deadline() const {
  std::uint64_t at = std::min(due_ms_.value_or(UINT64_MAX), thaw_ms_.value_or(UINT64_MAX));
  if (current_)
    at = std::min(at, current_->until_ms);
  else if (fd_ && !holds_guest_)
    at = std::min(at, used_ms_ + idle_ms);
  for (const auto& one : waiting_) at = std::min(at, one.until_ms);
  return at == UINT64_MAX ? std::nullopt : std::optional{at};
}

void guest_agent::expire_waiting() {
  const auto late =
      std::stable_partition(waiting_.begin(), waiting_.end(),
                            [this](const pending_request& one) { return now_ms_ < one.until_ms; });
  const std::vector<pending_request> all(std::make_move_iterator(late),
                                         std::make_move_iterator(waiting_.end()));
  waiting_.erase(late, waiting_.end());
  for (const auto& one : all) one.done(agent_error(errc::unavailable, "the guest agent is busy"));
}

void guest_agent::begin_next() {
  if (current_ || waiting_.empty() || (holds_guest_ && !waiting_.front().is_freeze_or_thaw)) return;
  current_ = std::move(waiting_.front());
  waiting_.pop_front();
  current_->until_ms = now_ms_ + current_->request.within_ms;
  lines_ = 0;
  if (synced_) return send_request();
  // Only an agent that responds gets the long time of a freeze.
  if (current_->is_freeze_or_thaw)
    current_->until_ms = std::min(current_->until_ms, now_ms_ + agent_request{}.within_ms);
  connect(now_ms_);
  if (!fd_) return;  // let the request time out, so that a caller that retries does not spin
  sync_ = std::max(sync_ + 1, now_ms_);  // differs from the ids of earlier node processes
  // The 0xFF byte makes the agent discard any partial request.
  unsent_ = "\xff" + line_for_agent("guest-sync", R"({"id":)" + std::to_string(sync_) + "}");
}

void guest_agent::send_request() {
  if (current_->is_freeze_or_thaw) current_->until_ms = now_ms_ + current_->request.within_ms;
  unsent_ += line_for_agent(current_->request.command, current_->request.arguments);
}

void guest_agent::write() {
  while (fd_ && !unsent_.empty()) {
    const ssize_t n =
        ::send(fd_.get(), unsent_.data(), unsent_.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
    if (n < 0 && errno == EINTR) continue;
    if (n <= 0) return;  // the socket is full, or closed, which read() detects
    unsent_.erase(0, static_cast<std::size_t>(n));
  }
}

void guest_agent::read() {
  constexpr int blocks_per_call = 16;
  std::array<char, 16384> block{};
  for (int blocks = 0; fd_ && blocks < blocks_per_call; ++blocks) {
    const ssize_t n = ::recv(fd_.get(), block.data(), block.size(), MSG_DONTWAIT);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0 && errno == EAGAIN) return;
    if (n <= 0) return disconnect();
    const std::string_view bytes{block.data(), static_cast<std::size_t>(n)};
    lines_ += static_cast<std::size_t>(std::ranges::count(bytes, '\n'));
    if (lines_ > lines_max) return disconnect();  // all VMs of the node share this thread
    for (const auto& m : reader_.feed(bytes)) on_message(m);
  }
  if (fd_) due_ms_ = now_ms_ + 1;  // yield, so that a flooding guest cannot starve other VMs
}

void guest_agent::on_message(const qmp_message& m) {
  if (!current_) return;
  if (!synced_) {
    synced_ = m.kind == qmp_kind::result && m.text == std::to_string(sync_);
    if (synced_) send_request();
  } else if (m.kind == qmp_kind::result) {
    finish(m.text);
  } else if (m.kind == qmp_kind::failure) {
    finish(tl::unexpected(make_error(errc::invalid_argument, m.text)));
  }
}

void guest_agent::finish(const agent_response& answer) {
  used_ms_ = now_ms_;
  if (const auto one = std::exchange(current_, std::nullopt)) one->done(answer);
}

void guest_agent::disconnect() {
  fd_.reset();
  reader_ = agent_reader{};
  unsent_.clear();
  synced_ = false;
}

}  // namespace blixard::vm
