#include "runtime/cli/shell/jsonl.hpp"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "messages/check.hpp"
#include "runtime/base/text/json_depth.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/cli/commands/cluster/event.hpp"
#include "runtime/cli/commands/vm/guest_output.hpp"
#include "runtime/cli/core/ctl_exit.hpp"
#include "runtime/cli/shell/script_lines.hpp"

namespace blixard::shell {

using cli::action;
using cli::caller;
using cli::command_result;
using cli::ctl_exit_code;
using cli::invocation;
using cli::operation_id;
using cli::parse_command;
using cli::render_json;
using cli::result_of;
using cli::split_words;
using cli::task;
using cli::task_clock;
using client::port;
using client::reply;

/// A parsed input line.
struct jsonl_session::line_spec {
  std::string id;  // JSON text; empty for a plain line
  std::vector<std::string> words;
  operation_id op;
  std::optional<std::uint32_t> timeout_ms;
};

struct jsonl_session::running_line {
  std::string id;  // empty for a plain line
  invocation inv;
  task work;
  std::optional<std::uint64_t> timer_ms;
  std::size_t sent = 0;               // requests sent so far
  std::optional<std::string> answer;  // held until earlier plain lines are answered
};

namespace {

using json = nlohmann::json;

tl::unexpected<error> refuse_line(std::string message, std::string hint = {}) {
  return tl::unexpected(make_error(errc::invalid_argument, std::move(message), std::move(hint)));
}

constexpr std::string_view members_hint =
    R"(such as {"id":1,"cmd":"kv get k","timeout_ms":1000,"client":"c","seq":1})";

/// Returns the words of "cmd", which is a command line or an array of words.
tl::expected<std::vector<std::string>, error> words_of(const json& cmd) {
  if (cmd.is_string()) return split_words(cmd.get_ref<const std::string&>());
  std::vector<std::string> out;
  if (!cmd.is_array()) return refuse_line("cmd must be a string or an array of strings");
  for (const auto& word : cmd) {
    if (!word.is_string()) return refuse_line("cmd contains an element that is not a string");
    out.push_back(word.get<std::string>());
  }
  return out;
}

tl::expected<std::uint64_t, error> number_member(const json& line, const char* name,
                                                 std::uint64_t min, std::uint64_t max) {
  const auto& v = line.at(name);
  if (!v.is_number_unsigned() || v.get<std::uint64_t>() < min || v.get<std::uint64_t>() > max)
    return refuse_line(std::string(name) + " is not a whole number from " + std::to_string(min) +
                       " to " + std::to_string(max));
  return v.get<std::uint64_t>();
}

tl::expected<void, error> check_members(const json& line) {
  for (const auto& [key, value] : line.items())
    if (key != "id" && key != "cmd" && key != "timeout_ms" && key != "client" && key != "seq")
      return refuse_line("unknown field \"" + key + "\"", std::string(members_hint));
  if (!line.contains("cmd")) return refuse_line("cmd is missing", std::string(members_hint));
  if (line.contains("client") != line.contains("seq"))
    return refuse_line("client and seq must be given together");
  if (line.contains("client") &&
      (!line.at("client").is_string() || line.at("client").get_ref<const std::string&>().empty()))
    return refuse_line("client must be a non-empty string");
  return {};
}

bool starts_json(std::string_view line) {
  const auto first = line.find_first_not_of(" \t\r");
  return first != std::string_view::npos && line[first] == '{';
}

/// Returns the source text of the member "id" in `line`, which must be a valid JSON object. Parsing
/// would alter numbers such as 1.10 or those beyond 64 bits.
std::string_view raw_id_text(std::string_view line) {
  constexpr const char* blanks = " \t\r";
  std::string_view out;
  int depth = 0;
  for (std::size_t at = 0; at < line.size(); ++at) {
    if (line[at] == '{' || line[at] == '[') ++depth;
    if (line[at] == '}' || line[at] == ']') --depth;
    if (line[at] != '"') continue;
    const auto begin = at++;
    for (; line[at] != '"'; ++at)
      if (line[at] == '\\') ++at;
    const auto colon = line.find_first_not_of(blanks, at + 1);
    if (depth != 1 || line[colon] != ':' || line.substr(begin, at - begin) != "\"id") continue;
    const auto value = line.find_first_not_of(blanks, colon + 1);
    out = line.substr(value, line.find_first_of(" \t\r,}", value) - value);
  }
  return out;
}

/// Returns a JSON line's ID, or "null" if it has none: the answer to a JSON line always includes an
/// ID.
std::string id_of(const json& parsed, std::string_view line) {
  const auto at = parsed.find("id");
  if (at == parsed.end()) return "null";
  const auto written = at->is_number() ? raw_id_text(line) : std::string_view{};
  return written.empty() ? at->dump(-1, ' ', false, json::error_handler_t::replace)
                         : std::string(written);
}

bool writes_key(const std::vector<std::string>& words) {
  if (words.empty() || words[0] != "kv") return false;
  const auto inv = parse_command(words);
  return inv &&
         (inv->spec->verb == "put" || inv->spec->verb == "cas" || inv->spec->verb == "delete");
}

}  // namespace

jsonl_session::jsonl_session(port& p, jsonl_options options, emit_fn emit)
    : port_(p), options_(options), emit_(std::move(emit)) {}

jsonl_session::~jsonl_session() = default;

void jsonl_session::feed(std::string_view bytes, task_clock now) {
  now_ = now;
  input_.append(bytes);
  process_buffered_lines(now);
}

void jsonl_session::process_buffered_lines(task_clock now) {
  std::size_t begin = 0;
  while (wants_input()) {
    const auto end = input_.find('\n', begin);
    if (end == std::string::npos) break;
    if (!std::exchange(skipping_, false))
      process_line(std::string_view(input_).substr(begin, end - begin), now);
    begin = end + 1;
  }
  input_.erase(0, begin);
  const bool line_open = input_.find('\n') == std::string::npos;
  if (line_open && input_.size() > options_.line_max_bytes) reject_overlong_line(now);
}

void jsonl_session::reject_overlong_line(task_clock now) {
  auto e = make_error(errc::too_large, "the line has more than " +
                                           std::to_string(options_.line_max_bytes) + " bytes");
  const bool json_line = starts_json(input_);
  input_.clear();
  if (std::exchange(skipping_, true)) return;
  if (json_line)
    refuse(e, "null");
  else
    add_plain(tl::unexpected(std::move(e)), now);
}

void jsonl_session::end_of_input(task_clock now) {
  now_ = now;
  input_ended_ = true;
  process_buffered_lines(now);
  if (!wants_input()) return;  // turn() retries when a slot is free
  if (!skipping_ && !input_.empty()) process_line(std::exchange(input_, {}), now);
  input_.clear();
}

void jsonl_session::process_line(std::string_view raw, task_clock now) {
  const auto typed = decode_script_line(raw);
  if (!typed) return add_plain(tl::unexpected(typed.error()), now);
  const auto line = *typed;
  if (!starts_json(line)) return add_plain(split_words(line), now);
  const auto parsed =
      nests_too_deeply(line) ? json(json::value_t::discarded) : json::parse(line, nullptr, false);
  if (parsed.is_discarded() && !is_utf8(line))
    return refuse(make_error(errc::invalid_argument, "the line is not UTF-8", "save it as UTF-8"),
                  "null");
  if (parsed.is_discarded())
    return refuse(make_error(errc::invalid_argument, "the line is not a JSON object",
                             std::string(members_hint)),
                  "null");
  line_spec spec;
  spec.id = id_of(parsed, line);
  if (auto ok = check_members(parsed); !ok) return refuse(ok.error(), spec.id);
  auto words = words_of(parsed.at("cmd"));
  if (!words) return refuse(words.error(), spec.id);
  spec.words = std::move(*words);
  if (parsed.contains("timeout_ms")) {
    const auto n = number_member(parsed, "timeout_ms", 0, 86'400'000);
    if (!n) return refuse(n.error(), spec.id);
    spec.timeout_ms = static_cast<std::uint32_t>(std::max<std::uint64_t>(*n, 1));
  }
  if (parsed.contains("seq")) {
    const auto n = number_member(parsed, "seq", 1, UINT64_MAX);
    if (!n) return refuse(n.error(), spec.id);
    spec.op = {parsed.at("client").get<std::string>(), *n};
  }
  start(std::move(spec), now);
}

/// Returns true if the next plain line can start. Plain lines run one at a time, except that a key
/// write does not wait for other key writes.
bool jsonl_session::can_start_next_plain() const {
  if (plain_queue_.empty()) return false;
  if (plain_running_ == 0) return true;
  return plain_queue_.front().writes_key && all_write_keys_ && !is_pipelining_paused_ &&
         plain_running_ < options_.pipelined_max;
}

void jsonl_session::start_next_plain(task_clock now) {
  while (can_start_next_plain()) {
    auto next = std::move(plain_queue_.front());
    plain_queue_.pop_front();
    if (!next.words) {
      refuse(next.words.error(), {});
      continue;
    }
    if (plain_running_ == 0) {
      all_write_keys_ = next.writes_key;
      is_pipelining_paused_ = false;
    }
    line_spec spec;
    spec.words = std::move(*next.words);
    start(std::move(spec), now);
  }
}

void jsonl_session::start(line_spec spec, task_clock now) {
  auto inv = parse_command(spec.words);
  if (!inv) return refuse(inv.error(), spec.id);
  const auto act = inv->spec->act;
  const bool endless = act == action::watch || cli::follows_events(*inv) ||
                       (act == action::follow && inv->has("--follow"));
  if (endless || act == action::console || act == action::selftest || act == action::timing ||
      act == action::source || act == action::quit)
    return refuse(
        make_error(errc::unsupported,
                   inv->spec->name() + (endless ? " gives more than one answer, so it is" : " is") +
                       " not available with --jsonl"),
        spec.id);
  if (spec.timeout_ms && inv->has("--timeout"))
    return refuse(make_error(errc::invalid_argument, "give timeout_ms or --timeout, not both"),
                  spec.id);
  // A line's own timeout also limits commands that would wait longer by default.
  if (spec.timeout_ms) inv->flags["--timeout"] = {std::to_string(*spec.timeout_ms) + "ms"};
  inv->is_only_for_json = true;
  if (spec.id.empty()) ++plain_running_;
  running_.push_back({spec.id, *inv, task(*inv, spec.op, options_.timeout_ms, caller::program)});
  const auto at = std::prev(running_.end());
  if (cli::has_node_names(*inv))
    return resolve_nodes(at, std::move(spec.op), cli::names_from::this_node);
  step(at, at->work.start(now));
}

/// Replaces the command's node names with IDs, then starts the command.
void jsonl_session::resolve_nodes(std::list<running_line>::iterator at, operation_id op,
                                  cli::names_from names_source) {
  const auto line_timeout_ms = parse_duration_ms(at->inv.value("--timeout").value_or(""));
  const auto timeout_ms = std::clamp<std::uint64_t>(line_timeout_ms.value_or(options_.timeout_ms),
                                                    1, options_.timeout_ms);
  const auto names_request =
      cli::node_names_request(static_cast<std::uint32_t>(timeout_ms), names_source);
  port_.submit(names_request, [this, at, op = std::move(op), names_source](const reply& answer) {
    const auto known = result_of(answer);
    if (names_source == cli::names_from::this_node && cli::is_from_a_witness(known))
      return resolve_nodes(at, op, cli::names_from::leader);
    if (!known.ok()) return finish(at, result_of(known.failure));
    if (const auto ok = cli::resolve_node_names(cli::node_names(known), at->inv); !ok)
      return finish(at, result_of(ok.error()));
    at->work = task(at->inv, op, options_.timeout_ms, caller::program);
    step(at, at->work.start(now_));
  });
}

void jsonl_session::step(std::list<running_line>::iterator at, task::step s) {
  switch (s.what) {
    case task::step::kind::send:
      if (s.wait_ms != 0) at->timer_ms = now_.mono_ms + s.wait_ms;
      for (auto& r : s.send) {
        r.in_order = at->id.empty() && all_write_keys_;
        port_.submit(r, [this, at, which = at->sent++](const reply& answer) {
          step(at, at->work.on_reply(answer, now_, which));
        });
      }
      return;
    case task::step::kind::ask:  // programs are never asked to confirm
      return step(at, at->work.on_confirmation(true, now_));
    case task::step::kind::wait:
      at->timer_ms = now_.mono_ms + s.wait_ms;
      return;
    case task::step::kind::finish:
      return finish(at, *s.result);
  }
}

void jsonl_session::finish(std::list<running_line>::iterator at, const command_result& r) {
  if (first_failure_ == 0) first_failure_ = cli::exit_code_of(r);
  auto text = render_json(r, &at->inv, at->id);
  if (at->id.empty()) {
    is_pipelining_paused_ = is_pipelining_paused_ || outcome_of(r.failure.code) == outcome::info;
    at->answer = std::move(text);
    return answer_plain_in_order();
  }
  emit_(text);
  running_.erase(at);
}

void jsonl_session::answer_plain_in_order() {
  for (auto at = running_.begin(); at != running_.end();) {
    const auto current = at++;
    if (!current->id.empty()) continue;
    if (!current->answer) return;
    emit_(*current->answer);
    --plain_running_;
    running_.erase(current);
  }
}

void jsonl_session::turn(task_clock now) {
  now_ = now;
  for (auto at = running_.begin(); at != running_.end();) {
    const auto current = at++;  // a finished task erases itself
    if (!current->timer_ms || *current->timer_ms > now.mono_ms) continue;
    current->timer_ms.reset();
    step(current, current->work.on_timer(now));
  }
  start_next_plain(now);
  if (input_ended_)
    end_of_input(now);
  else if (wants_input())
    process_buffered_lines(now);
}

void jsonl_session::refuse(const error& e, std::string_view id) {
  if (first_failure_ == 0) first_failure_ = ctl_exit_code(e.code);
  emit_(render_json(result_of(e), nullptr, id));
}

/// Queues a plain line. Invalid lines are queued too, so that their errors are answered in order.
void jsonl_session::add_plain(tl::expected<std::vector<std::string>, error> words, task_clock now) {
  const bool writes = words && writes_key(*words);
  plain_queue_.push_back({std::move(words), writes});
  start_next_plain(now);
}

bool jsonl_session::wants_input() const noexcept {
  return running_.size() + plain_queue_.size() < options_.lines_max;
}

bool jsonl_session::finished() const noexcept {
  return input_ended_ && running_.empty() && plain_queue_.empty() && input_.empty();
}

int jsonl_session::wait_ms(std::uint64_t now_ms) const {
  int out = -1;
  for (const auto& r : running_) {
    if (!r.timer_ms) continue;
    const int left = *r.timer_ms > now_ms ? static_cast<int>(*r.timer_ms - now_ms) : 0;
    out = out < 0 ? left : std::min(out, left);
  }
  return out;
}

}  // namespace blixard::shell
