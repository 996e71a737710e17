#include "runtime/cli/shell/driver.hpp"

#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdio>
#include <map>
#include <memory>
#include <optional>
#include <set>

#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/secret_prompt.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/commands/cluster/selftest.hpp"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/tenant_names.hpp"
#include "runtime/cli/related.hpp"

namespace blixard::shell {
namespace {

using cli::command_result;
using cli::completes;
using cli::completion;
using cli::lines_of;
using cli::names_of;
using cli::request_context;
using cli::result_of;
using cli::task;
using cli::task_clock;
using client::call_id;
using client::port;
using client::reply;
using client::request;

constexpr std::uint64_t cleanup_timeout_ms = 1000;

/// The event loop for one task: performs its steps and passes replies and timers back to it.
class driver {
 public:
  driver(port& p, task t, const driver_hooks& hooks)
      : port_(p), task_(std::move(t)), hooks_(hooks) {}

  command_result run() {
    perform(task_.start(system_clock()));
    while (!result_) {
      if (!wait()) return interrupt();
      port_.process();
      while (!result_ && !retries_.empty() && retries_.begin()->first <= system_clock().mono_ms)
        send(retries_.extract(retries_.begin()).mapped());
      if (!result_ && timer_ms_ && system_clock().mono_ms >= *timer_ms_) {
        timer_ms_.reset();
        perform(task_.on_timer(system_clock()));
      }
    }
    return std::move(*result_);
  }

 private:
  struct pending_request {
    request what;
    std::size_t which = 0;
    std::uint64_t until_ms = 0;
  };

  void send(const pending_request& e) {
    const auto id = std::make_shared<call_id>(0);
    *id = port_.submit(e.what, [this, e, id](const reply& answer) {
      calls_.erase(*id);
      if (!schedule_retry(e, answer)) perform(task_.on_reply(answer, system_clock(), e.which));
    });
    calls_.insert(*id);
  }

  /// Schedules a retry if the node answered `overloaded` with a delay, as it does after commands
  /// were refused for lack of permissions. Such a command was not applied. Returns false if the
  /// reply is final or there is no time left to retry.
  bool schedule_retry(pending_request e, const reply& answer) {
    constexpr std::uint64_t min_reply_time_ms = 500;  // with less, the retry could time out
    if (e.what.kind != frame_kind::command && e.what.kind != frame_kind::planned) return false;
    const auto why = result_of(answer).failure;
    const auto due_ms = system_clock().mono_ms + why.retry_after_ms;
    if (why.code != errc::overloaded || why.retry_after_ms == 0 ||
        due_ms + min_reply_time_ms > e.until_ms)
      return false;
    e.what.timeout_ms = static_cast<std::uint32_t>(e.until_ms - due_ms);
    retries_.emplace(due_ms, std::move(e));
    return true;
  }

  void perform(task::step s) {
    const bool has_other_output = !s.note.empty() || s.result || s.what == task::step::kind::ask;
    if (hooks_.progress && (has_other_output ? shows_progress_ : !s.progress.empty())) {
      hooks_.progress(has_other_output ? std::string{} : s.progress);
      shows_progress_ = !has_other_output;
    }
    if (!s.note.empty() && hooks_.note) hooks_.note(s.note);
    switch (s.what) {
      case task::step::kind::send:
        if (s.wait_ms != 0) timer_ms_ = system_clock().mono_ms + s.wait_ms;
        for (const auto& r : s.send)
          send({r, requests_sent_++, system_clock().mono_ms + r.timeout_ms});
        return;
      case task::step::kind::ask: {
        const bool yes = !hooks_.confirm || hooks_.confirm(s.question);
        return perform(
            task_.on_confirmation(yes, system_clock()));  // read the clock after the prompt
      }
      case task::step::kind::wait:
        if (s.result && hooks_.partial) hooks_.partial(*s.result);
        timer_ms_ = system_clock().mono_ms + s.wait_ms;
        return;
      case task::step::kind::finish:
        result_ = std::move(s.result);
        return;
    }
  }

  /// Handles an interruption. Cluster tasks keep running; for other work, the cleanup requests are
  /// sent with a short timeout.
  command_result interrupt() {
    const auto hint = task_.background_hint();
    const bool is_outcome_unknown = !calls_.empty() && hint.empty();
    auto end = result_of(
        make_error(errc::cancelled, "interrupted",
                   is_outcome_unknown ? "requests already sent may still take effect" : ""));
    if (shows_progress_) hooks_.progress({});
    for (const auto id : calls_) port_.cancel(id);
    calls_.clear();
    if (!hint.empty()) {
      if (hooks_.note) hooks_.note(hint);  // now, because a signal may kill the process
      return end;
    }
    for (const auto& last : task_.cleanup_requests()) {
      const auto id = std::make_shared<call_id>(0);
      *id = port_.submit(last, [this, id](const reply&) { calls_.erase(*id); });
      calls_.insert(*id);
    }
    for (const auto until = system_clock().mono_ms + cleanup_timeout_ms; !calls_.empty();) {
      const auto now = system_clock().mono_ms;
      if (now >= until) break;
      pollfd answers{port_.wait_fd(), POLLIN, 0};
      const int left = static_cast<int>(until - now);
      const int own = port_.wait_ms();
      ::poll(&answers, 1, own < 0 ? left : std::min(own, left));
      port_.process();
    }
    for (const auto id : calls_) port_.cancel(id);
    return end;
  }

  /// Waits until there is work to do. Returns false if the user has interrupted the command.
  bool wait() {
    int timeout = port_.wait_ms();
    const auto until = [&timeout](std::uint64_t at_ms) {
      const auto now = system_clock().mono_ms;
      const int own = now < at_ms ? static_cast<int>(at_ms - now) : 0;
      timeout = timeout < 0 ? own : std::min(timeout, own);
    };
    if (timer_ms_) until(*timer_ms_);
    if (!retries_.empty()) until(retries_.begin()->first);
    std::array<pollfd, 3> fds{pollfd{port_.wait_fd(), POLLIN, 0},
                              pollfd{hooks_.interrupt_fd, POLLIN, 0},
                              pollfd{hooks_.stop_fd, POLLIN, 0}};
    ::poll(fds.data(), fds.size(), timeout);
    if (fds[2].revents != 0) return false;
    return fds[1].revents == 0 || !hooks_.interrupted();
  }

  port& port_;
  task task_;
  const driver_hooks& hooks_;
  bool shows_progress_ = false;
  std::size_t requests_sent_ = 0;                          // requests sent so far
  std::set<call_id> calls_;                                // outstanding requests
  std::multimap<std::uint64_t, pending_request> retries_;  // by retry time
  std::optional<std::uint64_t> timer_ms_;
  std::optional<command_result> result_;
};

/// Runs the commands of `cluster selftest`, without their notes and questions.
class quiet_runner final : public cli::command_runner {
 public:
  quiet_runner(port& p, const driver_hooks& hooks) : port_(p), hooks_(hooks) {}

  command_result run(const cli::invocation& command, mode how) override {
    driver_hooks quiet;
    if (how == mode::interruptible) {
      if (is_interrupted()) return result_of(make_error(errc::cancelled, "interrupted"));
      quiet.interrupt_fd = hooks_.interrupt_fd;
      quiet.interrupted = [this] { return is_interrupted(); };
      quiet.stop_fd = hooks_.stop_fd;
    }
    auto confirmed = command;
    confirmed.is_confirmed = true;
    return driver(port_, task(std::move(confirmed), {}, 10'000), quiet).run();
  }
  bool is_interrupted() override { return wait_for_interruption(0); }
  void show_progress(const std::string& text) override {
    if (hooks_.progress) hooks_.progress(text);
  }
  void pause_ms(std::uint32_t ms) override { wait_for_interruption(static_cast<int>(ms)); }
  std::int64_t unix_ms() override { return unix_time_ms(); }

 private:
  bool wait_for_interruption(int ms) {
    std::array fds{pollfd{hooks_.stop_fd, POLLIN, 0}, pollfd{hooks_.interrupt_fd, POLLIN, 0}};
    if (!is_interrupted_ && ::poll(fds.data(), fds.size(), ms) > 0)
      is_interrupted_ = fds[0].revents != 0 || hooks_.interrupted();
    return is_interrupted_;
  }

  port& port_;
  const driver_hooks& hooks_;
  bool is_interrupted_ = false;
};

}  // namespace

task_clock system_clock() { return {.mono_ms = monotonic_ms(), .wall_ms = unix_time_ms()}; }

void show_progress(const std::string& text) {
  std::fputs(("\r\x1b[K" + for_terminal(text)).c_str(), stderr);
}

void confirm_on_terminal(driver_hooks& hooks) {
  if (::isatty(STDIN_FILENO) != 1) return;
  hooks.confirm = [stop_fd = hooks.stop_fd](const std::string& question) {
    return is_yes(prompt_for_line(for_terminal(question + " [y/N] "), stop_fd));
  };
}

bool is_yes(std::string_view answer) {
  return answer == "y" || answer == "Y" || answer == "yes" || answer == "Yes" || answer == "YES";
}

command_result run_task(port& p, task t, const driver_hooks& hooks) {
  if (t.shown().spec->act != cli::action::selftest) return driver(p, std::move(t), hooks).run();
  quiet_runner runner{p, hooks};
  return cli::run_selftest(t.shown(), runner, static_cast<std::uint32_t>(random_bits()));
}

command_result ask_once(port& p, const request& r) {
  std::optional<command_result> out;
  const auto id = p.submit(r, [&out](const reply& answer) { out = result_of(answer); });
  const auto deadline = system_clock().mono_ms + r.timeout_ms + 100;
  while (!out) {
    const auto now = system_clock().mono_ms;
    if (now >= deadline) {
      p.cancel(id);
      return result_of(make_error(errc::timeout, "no answer"));
    }
    const int left = static_cast<int>(deadline - now);
    const int own = p.wait_ms();
    pollfd fd{p.wait_fd(), POLLIN, 0};
    ::poll(&fd, 1, own < 0 ? left : std::min(own, left));
    p.process();
  }
  return std::move(*out);
}

namespace {

command_result query_node_names(port& p, std::uint32_t timeout_ms) {
  auto known = ask_once(p, cli::node_names_request(timeout_ms, cli::names_from::this_node));
  if (!cli::is_from_a_witness(known)) return known;
  return ask_once(p, cli::node_names_request(timeout_ms, cli::names_from::leader));
}

/// Fetches node names for the output. A failure is ignored, and the output then shows IDs.
void load_node_names(port& p, cli::invocation& inv) {
  constexpr std::uint32_t timeout_ms = 300;
  if (const auto known = query_node_names(p, timeout_ms); known.ok())
    inv.nodes = std::make_shared<const cli::node_names>(known);
}

}  // namespace

tl::expected<void, error> resolve_tenant(port& p, cli::invocation& inv) {
  if (!p.has_credentials() || !cli::names_no_tenant(inv)) return {};
  pb::Query query;
  query.set_stale(true);
  query.mutable_whoami();
  const auto who =
      ask_once(p, cli::build::make_request(frame_kind::local, query, {.timeout_ms = 2000}));
  return who.ok() ? cli::imply_tenant(who.answer->caller(), inv) : tl::expected<void, error>{};
}

tl::expected<void, error> resolve_nodes(port& p, cli::invocation& inv) {
  constexpr std::uint32_t timeout_ms = 5000;
  if (!cli::has_node_names(inv)) {
    if (cli::prints_nodes_while_running(inv)) load_node_names(p, inv);
    return {};
  }
  const auto known = query_node_names(p, timeout_ms);
  if (!known.ok()) return tl::unexpected(known.failure);
  auto names = std::make_shared<const cli::node_names>(known);
  inv.nodes = names;
  return cli::resolve_node_names(*names, inv);
}

void complete_for_people(port& p, command_result& r, cli::invocation& inv) {
  constexpr std::uint32_t timeout_ms = 2000;
  if (!r.node && !r.answer && !r.each) return;  // no node has answered
  if (!inv.nodes && inv.spec->group != "kv") load_node_names(p, inv);
  for (const auto& lookup : cli::related_lookups(inv, r)) {
    const auto list = cli::parse_command(lookup.words);
    if (!list) continue;
    const auto found = run_task(p, task(*list, {}, timeout_ms, cli::caller::program), {});
    if (found.ok() && lookup.use(found, *list, inv, r)) return;
  }
}

std::vector<std::string> fetch_completions(port& p, const completion& wanted,
                                           std::uint32_t timeout_ms) {
  if (wanted.live != completes::listed)
    return lines_of(ask_once(p, cli::build::live_names(wanted, timeout_ms)));
  const auto list = cli::build::list_of(wanted);
  request_context context;
  context.timeout_ms = timeout_ms;
  const auto list_request = list.spec->build(list, context);
  return list_request ? names_of(ask_once(p, *list_request), list) : std::vector<std::string>{};
}

}  // namespace blixard::shell
