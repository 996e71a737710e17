#include "runtime/vm/guest/guest_identity.hpp"

#include <algorithm>
#include <array>
#include <nlohmann/json.hpp>
#include <string_view>
#include <type_traits>
#include <utility>

#include "messages/check.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/errno_text.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/base64.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/ipv4.hpp"
#include "runtime/base/text/ipv6.hpp"
#include "runtime/vm/clone_tool/embedded.hpp"
#include "runtime/vm/clone_tool/protocol.hpp"

namespace blixard::vm {

class identity_step::step_impl {
 public:
  virtual ~step_impl() = default;
  virtual void work(std::uint64_t now_ms) = 0;
  [[nodiscard]] virtual std::optional<std::uint64_t> deadline() const = 0;

  std::optional<outcome> end;
  tool_files open_files;

 protected:
  void fail(pb::Why::Code code, std::string_view detail = {}) {
    pb::Why why;
    why.set_code(code);
    // The text may come from the guest, and a Protobuf string must be valid UTF-8.
    for (const char c : detail.substr(0, clone_tool::answer_max_bytes))
      why.mutable_said()->push_back(c >= ' ' && c <= '~' ? c : '?');
    end = tl::unexpected(std::move(why));
  }
};

namespace {

using nlohmann::json;

constexpr std::size_t machine_id_bytes = 16;
constexpr std::size_t fresh_bytes = sizeof(clone_tool::order::entropy) + machine_id_bytes;
/// The timeout for one response. It is long because fifty clones may share one CPU.
constexpr std::uint64_t timeout_ms = 60'000;

constexpr std::array needed_commands{"guest-exec",      "guest-exec-status", "guest-file-open",
                                     "guest-file-read", "guest-file-write",  "guest-file-close"};

constexpr std::uint32_t other_system = 64;
/// A shell script that saves its input in a place that allows execution, and runs it. $0 is the
/// clone tool's directory.
constexpr const char* loader = R"sh(
system=$(uname -sm); [ "$system" = "Linux x86_64" ] || { echo "$system"; exit 64; }
umask 077; mkdir -p "$0" && new=$0/keeper.$$ && cat >"$new" && chmod 700 "$new" || exit
for place in /run /dev/shm /tmp /var/tmp; do
  [ -x "$new" ] || { next=$(mktemp "$place/keeper.XXXXXX") && mv "$new" "$next" && new=$next; }
done
exec "$new" "$@")sh";

/// Copies as much as fits. A char array keeps its null terminator.
template <class byte, std::size_t size>
void put(std::array<byte, size>& to, std::string_view from) {
  std::copy_n(from.begin(), std::min(from.size(), std::is_same_v<byte, char> ? size - 1 : size),
              to.begin());
}

clone_tool::order order_for(clone_tool::verb what, const guest_identity& identity) {
  clone_tool::order out{.what = what, .hold_ms = identity_step::hold_ms};
  constexpr std::size_t hostname_max = 64;  // Linux's limit
  put(out.hostname, std::string_view{identity.hostname}.substr(0, hostname_max));
  put(out.instance_id, identity.uuid);
  out.link_count =
      static_cast<std::uint32_t>(std::min(identity.links.size(), clone_tool::links_max));
  for (std::size_t i = 0; i < out.link_count; ++i) {
    const auto& from = identity.links[i];
    auto& to = out.links.at(i);
    put(to.mac, from.mac);
    put(to.network, from.network);
    const auto address = parse_ipv4(from.address).value_or(0);
    for (std::size_t k = 0; k < to.address.size(); ++k)
      to.address.at(k) = static_cast<std::uint8_t>(address >> (24 - 8 * k));
    to.address6 = parse_ipv6(from.address6).value_or(ipv6{});
  }
  return out;
}

std::string_view bytes_of_order(const clone_tool::order& order) {
  return {reinterpret_cast<const char*>(&order), sizeof order};
}

json field_of(const json& object, const char* key) {
  return object.is_object() ? object.value(key, json{}) : json{};
}

/// Returns the data of a `guest-file-read` response, or an empty string if it is invalid.
std::string text_read_in(const json& response) {
  const auto data = field_of(response, "buf-b64");
  return base64_decode(data.is_string() ? data.get<std::string>() : "").value_or("");
}

/// Returns the first required command that the `guest-info` response does not list as enabled, or
/// an empty string.
std::string forbidden_command(const std::string& info) {
  const auto all = field_of(json::parse(info, nullptr, false), "supported_commands");
  for (const char* name : needed_commands) {
    if (std::none_of(all.begin(), all.end(), [&](const json& one) {
          return field_of(one, "name") == name && field_of(one, "enabled") == true;
        }))
      return name;
  }
  return {};
}

std::string_view first_line_of(std::string_view text) { return text.substr(0, text.find('\n')); }

/// Returns the request that opens the next of the tool's files. The answer file is opened first,
/// because the tool removes both files when it finishes.
agent_request request_to_open_next(const identity_step::tool_files& open) {
  const json file = open.empty() ? json{{"path", clone_tool::answer_path}, {"mode", "r"}}
                                 : json{{"path", clone_tool::orders_path}, {"mode", "r+"}};
  return {"guest-file-open", file.dump(), timeout_ms};
}

/// Checks `guest-info`, then runs the command that starts the clone tool with a request.
class tool_start final : public identity_step::step_impl {
 public:
  tool_start(agent_sender by, clone_tool::verb what, const guest_identity& source,
             std::uint64_t now_ms)
      : by_(std::move(by)), call_(by_), until_ms_(now_ms + identity_step::within_ms) {
    const auto order = order_for(what, source);
    for (const char* word : {"/bin/sh", "-c", loader, clone_tool::directory}) exec_.add_argv(word);
    exec_.add_argv(hex_encode(bytes_of_order(order)));
    exec_.add_argv(std::string{clone_tool::script()});
    exec_.set_input(std::string{clone_tool::program()});
    exec_.set_timeout_ms(timeout_ms);
    if (exec_.input().empty())
      fail(pb::Why::GUEST_NOT_HELD, "this node was not built for x86-64");
    else if (source.links.size() > clone_tool::links_max)
      fail(pb::Why::GUEST_NOT_HELD, "it has too many NICs");
    else
      call_.submit({.command = "guest-info", .within_ms = timeout_ms / 4});
  }

  void work(std::uint64_t now_ms) override {
    if (const auto info = call_.take()) on_guest_info(*info, now_ms);
    if (command_) command_->work(now_ms);
    if (command_ && command_->end()) on_command_done(*command_->end());
    if (!end && now_ms >= until_ms_) fail(pb::Why::GUEST_NOT_HELD, "its agent does not respond");
  }

  [[nodiscard]] std::optional<std::uint64_t> deadline() const override {
    if (call_.is_answered()) return 0;
    return std::min(until_ms_, command_ ? command_->deadline().value_or(until_ms_) : until_ms_);
  }

 private:
  void on_guest_info(const agent_response& info, std::uint64_t now_ms) {
    if (!info && info.error().code == errc::unsupported) return fail(pb::Why::COPIES_NEED_AGENT);
    if (!info) return fail(pb::Why::GUEST_NOT_HELD, info.error().message);
    if (const auto name = forbidden_command(*info); !name.empty())
      return fail(pb::Why::AGENT_FORBIDS, name);
    command_.emplace(by_, exec_, guest_command::output::kept, now_ms);
  }

  void on_command_done(const guest_command::outcome& result) {
    if (!result) {
      const auto code = result.error().code;
      const auto& message = result.error().message;
      if (code == errc::invalid_argument && mentions_errno(message, {ENOENT}))
        return fail(pb::Why::COPIES_NEED_LINUX, "it has no /bin/sh");
      return fail(pb::Why::GUEST_NOT_HELD,
                  code == errc::cancelled ? "the operation timed out" : message);
    }
    if (result->exit_code() == other_system)
      return fail(pb::Why::COPIES_NEED_LINUX, first_line_of(result->out()));
    if (result->out() == clone_tool::done) {
      end.emplace();
      return;
    }
    const auto detail = first_line_of(result->out().empty() ? result->err() : result->out());
    fail(pb::Why::GUEST_NOT_HELD,
         detail.empty() ? "the clone tool exited without a result" : detail);
  }

  agent_sender by_;
  agent_call call_;
  std::uint64_t until_ms_;
  pb::GuestExec exec_;
  std::optional<guest_command> command_;
};

/// The prepare step. If the files cannot be opened, each clone tries that itself.
class tool_prepare final : public identity_step::step_impl {
 public:
  tool_prepare(agent_sender by, const guest_identity& source, std::uint64_t now_ms)
      : call_(by), start_(std::move(by), clone_tool::verb::hold, source, now_ms) {
    end = start_.end;
  }

  void work(std::uint64_t now_ms) override {
    if (!start_.end) start_.work(now_ms);
    if (!start_.end || !*start_.end) {
      end = start_.end;
      return;
    }
    const auto answer = call_.take();
    const auto handle = answer && *answer ? json::parse(**answer, nullptr, false) : json{};
    if (handle.is_number_integer()) open_files.push_back(handle.get<std::int64_t>());
    if (open_files.size() == 2 || (answer && !handle.is_number_integer()))
      end.emplace();
    else if (!call_.is_open())
      call_.submit(request_to_open_next(open_files));
  }

  [[nodiscard]] std::optional<std::uint64_t> deadline() const override {
    if (!start_.end) return start_.deadline();
    return call_.is_answered() ? std::optional<std::uint64_t>{0} : std::nullopt;
  }

 private:
  agent_call call_;
  tool_start start_;
};

/// Sends a request to the clone tool through files, which needs no new process in the guest.
///
///   open both files ─────────────┬─► write ─► close ─► read until not empty ─► close
///   or check the open answer file ─┘
///
/// Files that were opened earlier outlive the tool. The answer is then there before the request.
class tool_request final : public identity_step::step_impl {
 public:
  tool_request(agent_sender by, const clone_tool::order& order,
               const identity_step::tool_files& open, std::uint64_t now_ms)
      : call_(std::move(by)), order_(order), began_ms_(now_ms) {
    if (open.size() == 2) {
      open_files = open;
      stage_ = stage::checking;
    }
    submit(now_ms);
  }

  void work(std::uint64_t now_ms) override {
    if (const auto a = call_.take()) *a ? on_response(**a, now_ms) : on_error(a->error(), now_ms);
    if (!end && now_ms >= until_ms()) fail_step("the operation timed out");
    if (!end && !call_.is_open() && now_ms >= next_ms_) submit(now_ms);
  }

  [[nodiscard]] std::optional<std::uint64_t> deadline() const override {
    if (call_.is_answered()) return 0;
    return call_.is_open() ? until_ms() : std::min(next_ms_, until_ms());
  }

  /// Returns true if the request was delivered, but has had no answer for too long.
  [[nodiscard]] bool is_unanswered() const noexcept { return is_unanswered_; }

 private:
  enum class stage : std::uint8_t { opening, checking, writing, closing, reading };
  static constexpr std::uint64_t pause_min_ms = 2;
  static constexpr std::uint64_t pause_max_ms = 1000;
  /// How long to wait for the agent: QEMU reports its port as open only shortly after a clone
  /// resumes.
  static constexpr std::uint64_t agent_appears_ms = 10'000;

  [[nodiscard]] std::uint64_t until_ms() const { return began_ms_ + identity_step::within_ms; }
  [[nodiscard]] bool renews() const { return order_.what == clone_tool::verb::renew; }

  void submit(const char* command, const json& arguments) {
    call_.submit({command, arguments.dump(), timeout_ms});
  }

  void submit(std::uint64_t now_ms) {
    switch (stage_) {
      case stage::opening:
        return call_.submit(request_to_open_next(open_files));
      case stage::writing: {
        auto order = order_;
        order.unix_ms += now_ms - began_ms_;
        return submit("guest-file-write", {{"handle", open_files.back()},
                                           {"buf-b64", base64_encode(bytes_of_order(order))}});
      }
      case stage::closing:
        return submit("guest-file-close", {{"handle", open_files.back()}});
      case stage::checking:
      case stage::reading:
        return submit("guest-file-read",
                      {{"handle", open_files.front()}, {"count", clone_tool::answer_max_bytes}});
    }
  }

  void on_response(const std::string& answer, std::uint64_t now_ms) {
    const auto parsed = json::parse(answer, nullptr, false);
    switch (stage_) {
      case stage::opening:
        if (!parsed.is_number_integer()) return fail_step("its agent's response is invalid");
        open_files.push_back(parsed.get<std::int64_t>());
        if (open_files.size() == 2) stage_ = stage::writing;
        return;
      case stage::checking:
        if (!text_read_in(parsed).empty()) return on_tool_absent();
        stage_ = stage::writing;
        return;
      case stage::writing:
        stage_ = stage::closing;
        return;
      case stage::closing:
        open_files.pop_back();
        stage_ = stage::reading;
        delivered_ms_ = now_ms;
        return pause(now_ms);
      case stage::reading: {
        const auto text = text_read_in(parsed);
        const bool is_empty = text.empty();
        is_unanswered_ =
            is_empty && !renews() && now_ms >= delivered_ms_ + identity_step::release_answer_ms;
        if (is_empty) return is_unanswered_ ? fail_step("no answer") : pause(now_ms);
        return text == clone_tool::done ? succeed() : fail_step(text);
      }
    }
  }

  void on_error(const error& why, std::uint64_t now_ms) {
    const bool opens = stage_ == stage::opening || stage_ == stage::checking;
    const bool is_absent = why.code == errc::unsupported;
    if (why.code == errc::unavailable ||
        (is_absent && renews() && now_ms < began_ms_ + agent_appears_ms))
      return pause(now_ms);
    if (!opens || (why.code != errc::invalid_argument && !is_absent)) return fail_step(why.message);
    is_absent&& renews() ? fail_step(why.message) : on_tool_absent();
  }

  void on_tool_absent() {
    if (!renews()) return succeed();  // nothing is frozen
    fail_step("its programs were not frozen when its memory was saved");
  }

  /// Schedules the next poll. Polling uses guest CPU time, so the interval grows with the wait.
  void pause(std::uint64_t now_ms) {
    next_ms_ = now_ms + std::clamp((now_ms - began_ms_) / 24, pause_min_ms, pause_max_ms);
  }

  void close_files() {
    for (const auto handle : std::exchange(open_files, {}))
      submit("guest-file-close", {{"handle", handle}});
  }

  void succeed() {
    close_files();
    end.emplace();
  }

  void fail_step(std::string_view detail) {
    close_files();
    fail(renews() ? pb::Why::GUEST_NOT_RENEWED : pb::Why::GUEST_NOT_RELEASED, detail);
  }

  agent_call call_;
  clone_tool::order order_;
  std::uint64_t began_ms_;
  std::uint64_t next_ms_ = 0;
  std::uint64_t delivered_ms_ = 0;
  bool is_unanswered_ = false;
  stage stage_ = stage::opening;
};

/// The release step. If the clone tool does not answer, it may have died, so a second instance
/// thaws the processes.
class tool_release final : public identity_step::step_impl {
 public:
  tool_release(agent_sender by, const clone_tool::order& order,
               const identity_step::tool_files& open, std::uint64_t now_ms)
      : by_(std::move(by)), request_(by_, order, open, now_ms) {}

  void work(std::uint64_t now_ms) override {
    if (!recovery_) request_.work(now_ms);
    if (!recovery_ && request_.is_unanswered())
      recovery_.emplace(by_, clone_tool::verb::release, guest_identity{}, now_ms);
    if (recovery_ && !recovery_->end) recovery_->work(now_ms);
    end = recovery_ ? recovery_->end : request_.end;
    if (recovery_ && end && !*end && end->error().said() != clone_tool::recovered)
      end->error().set_code(pb::Why::GUEST_NOT_RELEASED);
  }

  [[nodiscard]] std::optional<std::uint64_t> deadline() const override {
    return recovery_ ? recovery_->deadline() : request_.deadline();
  }

 private:
  agent_sender by_;
  tool_request request_;
  std::optional<tool_start> recovery_;
};

}  // namespace

guest_identity identity_of(const pb::Vm& vm, std::string uuid, bool has_links) {
  const auto& wanted = vm.spec().first_boot().hostname();
  guest_identity out{.uuid = std::move(uuid),
                     .hostname = wanted.empty() ? vm.spec().name() : wanted};
  if (!has_links) return out;
  out.links.reserve(static_cast<std::size_t>(vm.nics_size()));
  for (const auto& nic : vm.nics())
    out.links.push_back({nic.mac(), nic.network(), nic.address(), nic.address6()});
  return out;
}

clone_entropy clone_entropy::now() {
  clone_entropy out{.unix_ms = static_cast<std::uint64_t>(unix_time_ms())};
  while (out.random.size() < fresh_bytes) {
    const auto bits = random_bits();
    out.random.append(reinterpret_cast<const char*>(&bits), sizeof bits);
  }
  return out;
}

identity_step identity_step::prepare(agent_sender by, const guest_identity& source,
                                     std::uint64_t now_ms) {
  return identity_step{std::make_unique<tool_prepare>(std::move(by), source, now_ms)};
}

identity_step identity_step::release(agent_sender by, std::uint64_t now_ms,
                                     const tool_files& open) {
  const auto fresh = clone_entropy::now();
  clone_tool::order order{.what = clone_tool::verb::release, .unix_ms = fresh.unix_ms};
  put(order.entropy, fresh.random);
  return identity_step{std::make_unique<tool_release>(std::move(by), order, open, now_ms)};
}

identity_step identity_step::renew(agent_sender by, const guest_identity& clone,
                                   const clone_entropy& fresh, std::uint64_t now_ms,
                                   const tool_files& open) {
  CHECK_EQ(fresh.random.size(), fresh_bytes);
  auto order = order_for(clone_tool::verb::renew, clone);
  order.unix_ms = fresh.unix_ms;
  put(order.entropy, fresh.random);
  put(order.machine_id, hex_encode(std::string_view{fresh.random}.substr(order.entropy.size())));
  return identity_step{std::make_unique<tool_request>(std::move(by), order, open, now_ms)};
}

identity_step::identity_step(std::unique_ptr<step_impl> how) : impl_(std::move(how)) {}
identity_step::identity_step(identity_step&&) noexcept = default;
identity_step& identity_step::operator=(identity_step&&) noexcept = default;
identity_step::~identity_step() = default;

void identity_step::work(std::uint64_t now_ms) {
  if (!impl_->end) impl_->work(now_ms);
}

std::optional<std::uint64_t> identity_step::deadline() const {
  return impl_->end ? std::nullopt : impl_->deadline();
}

const std::optional<identity_step::outcome>& identity_step::end() const noexcept {
  return impl_->end;
}

const identity_step::tool_files& identity_step::open_files() const noexcept {
  return impl_->open_files;
}

}  // namespace blixard::vm
