// The `event` commands, which list and follow the cluster's events.
//
// `event follow` and `event list --wait` use long polling: each request continues from the previous
// answer's `next`. That cursor is a Raft log index, so any node can continue where another one
// stopped.
#include "runtime/cli/commands/cluster/event.hpp"

#include <algorithm>
#include <array>
#include <utility>

#include "messages/domain/identities.hpp"
#include "messages/domain/vm_job.hpp"
#include "messages/limits.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/cluster/event_text.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::uint32_t default_events_listed = 50;
constexpr std::uint32_t default_events_followed = 10;
constexpr std::uint32_t long_poll_ms = 5000;  // the longest time that a node holds a request
constexpr std::uint32_t long_poll_grace_ms = 3000;
constexpr std::uint32_t event_retry_ms = 300;  // delay after a failed request

constexpr std::array filter_flags{
    flag_spec{.name = "--vm", .value = "NAME", .help = "filter by VM", .kind = completes::vm},
    flag_spec{.name = "--name",
              .value = "NAME",
              .help = "filter by the name of a disk, image or other resource"},
    flag_spec{
        .name = "--tenant", .value = "T", .help = "filter by tenant", .kind = completes::name},
    flag_spec{.name = "--node",
              .value = "NODE",
              .help = "filter by node, including the VMs and disks on it",
              .kind = completes::node},
    flag_spec{.name = "--by", .value = "WHO", .help = "filter by user, as shown in the WHO column"},
    flag_spec{.name = "--kind",
              .value = "KIND",
              .help = "filter by kind, such as vm.delete, or by a prefix such as vm",
              .repeated = true},
    flag_spec{.name = "--failed", .help = "show only commands that were refused or failed"},
    flag_spec{.name = "--since",
              .value = "TIME",
              .help = "show only events newer than TIME, such as 30m or 12h",
              .offered = offered_in::calls},
    flag_spec{.name = "--from",
              .value = "INDEX",
              .help = "start at this index; 0 means the oldest event",
              .kind = completes::number},
    after};

template <std::size_t N>
constexpr auto with_filters(const std::array<flag_spec, N>& more) {
  std::array<flag_spec, filter_flags.size() + N> all{};
  std::ranges::copy(more, std::ranges::copy(filter_flags, all.begin()).out);
  return all;
}

constexpr auto event_list_flags = with_filters(
    std::array{flag_spec{.name = "-n",
                         .value = "N",
                         .help = "show the newest N events, or the first N with --from",
                         .kind = completes::number,
                         .by_default = "50",
                         .offered = offered_in::calls},
               flag_spec{.name = "--until",
                         .value = "TIME",
                         .help = "show only events older than TIME, such as 30m or 12h",
                         .offered = offered_in::calls},
               flag_spec{.name = "--wait",
                         .value = "TIME",
                         .help = "wait up to TIME for new events",
                         .offered = offered_in::calls},
               wide, stale});
constexpr auto follow_flags =
    with_filters(std::array{flag_spec{.name = "-n",
                                      .value = "N",
                                      .help = "start with the newest N events",
                                      .kind = completes::number,
                                      .by_default = "10",
                                      .offered = offered_in::calls},
                            wide});

// ---------------------------------------------------------------- requests

tl::expected<std::uint64_t, error> time_flag(const invocation& i, std::string_view flag) {
  const auto text = i.value(flag);
  if (!text) return 0;
  const auto ms = parse_duration_ms(*text);
  if (!ms) return at_flag(flag, ms.error());
  return *ms;
}

checked fill_cursor_and_limit(const invocation& i, pb::EventList& to) {
  if (i.has("--from") && i.has("--after")) return refuse("give --from or --after, not both");
  const auto from = number_flag(i, i.has("--from") ? "--from" : "--after", {}, 0);
  if (!from) return tl::unexpected(from.error());
  if (i.has("--after")) to.set_after(*from);
  if (i.has("--from")) to.set_after(*from - std::min<std::uint64_t>(*from, 1));
  const bool follows = follows_events(i);
  const auto default_limit = to.has_after() || i.has("--since") ? limits::list_max_items
                             : follows                          ? default_events_followed
                                                                : default_events_listed;
  const auto most =
      number_flag(i, "-n", {follows ? 0U : 1U, limits::list_max_items}, default_limit);
  if (!most) return tl::unexpected(most.error());
  to.set_limit(static_cast<std::uint32_t>(*most));
  return {};
}

tl::expected<pb::EventList, error> event_filter(const invocation& i, std::int64_t now_ms) {
  pb::EventList out;
  if (i.has("--vm") && i.has("--name")) return refuse("give --vm or --name, not both");
  if (i.has("--vm")) out.set_noun("vm");
  out.set_name(i.value(i.has("--vm") ? "--vm" : "--name").value_or(""));
  out.set_tenant(i.value("--tenant").value_or(""));
  out.set_by(i.value("--by").value_or(""));
  out.set_failed(i.has("--failed"));
  for (const auto& kind : i.values("--kind")) out.add_kinds(kind);
  if (const auto node = i.value("--node")) {
    const auto id = node_number(*node);
    if (!id) return at_flag("--node", id.error());
    out.set_node(*id);
  }
  const auto since = time_flag(i, "--since");
  if (!since) return tl::unexpected(since.error());
  if (i.has("--since")) out.set_since_ms(now_ms - static_cast<std::int64_t>(*since));
  const auto until = time_flag(i, "--until");
  if (!until) return tl::unexpected(until.error());
  if (i.has("--until")) out.set_until_ms(now_ms - static_cast<std::int64_t>(*until));
  if (i.has("--until") && i.has("--since") && *until >= *since)
    return refuse_flag("--until", "must be more recent than --since",
                       "both count back from now, as in --since 2h --until 1h");
  if (i.has("--until") && i.has("--wait")) return refuse("give --until or --wait, not both");
  if (const auto ok = fill_cursor_and_limit(i, out); !ok) return tl::unexpected(ok.error());
  const auto wait = time_flag(i, "--wait");
  if (!wait) return tl::unexpected(wait.error());
  out.set_wait_ms(static_cast<std::uint32_t>(std::min<std::uint64_t>(*wait, long_poll_ms)));
  return out;
}

result list_events(const invocation& i, const request_context& c) {
  auto wanted = event_filter(i, c.now_ms);
  if (!wanted) return tl::unexpected(wanted.error());
  pb::Query query;
  *query.mutable_event_list() = std::move(*wanted);
  return read_request(query, i, c);
}

bool may_retry_event_query(errc code) {
  return code == errc::no_leader || code == errc::not_leader || code == errc::unavailable ||
         code == errc::overloaded || code == errc::leadership_lost ||
         code == errc::connection_lost || code == errc::timeout;
}

std::string discarded_events_text(std::uint64_t kept_from) {
  return "events before index " + std::to_string(kept_from) + " have been discarded";
}

/// Follows events on the connected node, which works without a leader. A witness stores no events,
/// so requests through a witness go to the leader.
class event_follower final : public procedure {
 public:
  explicit event_follower(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), is_endless_(follows_events(plan.inv)) {}

  task::step start(task_clock now) override {
    auto wanted = event_filter(inv_, now.wall_ms);
    if (!wanted) return finish_with(wanted.error());
    filter_ = std::move(*wanted);
    limit_ = is_endless_ ? 0 : filter_.limit();
    needs_cursor_ = !filter_.has_after() && (!is_endless_ || filter_.limit() == 0);
    // Get the starting index from the leader; a lagging node could report old events as new.
    query_leader_ = needs_cursor_ && !is_endless_ && !inv_.has("--stale");
    until_ms_ = now.mono_ms + time_flag(inv_, "--wait").value_or(0);
    return on_timer(now);
  }

  task::step on_timer(task_clock now) override {
    const auto left_ms = is_endless_ ? long_poll_ms : until_ms_ - std::min(until_ms_, now.mono_ms);
    pb::Query query;
    query.set_stale(!query_leader_ && !is_at_witness_);
    auto& event_query = *query.mutable_event_list();
    if (needs_cursor_)
      event_query.set_limit(1);
    else
      event_query = filter_;
    if (event_query.has_after())
      event_query.set_wait_ms(
          static_cast<std::uint32_t>(std::min<std::uint64_t>(left_ms, long_poll_ms)));
    request_context c;
    c.timeout_ms = event_query.wait_ms() + std::min(timeout_ms_, long_poll_grace_ms);
    return send_one(make_request(query.stale() ? frame_kind::local : frame_kind::query, query, c));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    const bool wait_expired = !is_endless_ && now.mono_ms >= until_ms_;
    if (!got.ok()) return on_failure(std::move(got), wait_expired);
    task::step next{.what = task::step::kind::wait};
    if (std::exchange(contact_lost_, false))
      next.note = "reconnected through node " + to_string(got.node);
    was_answered_ = true;
    query_leader_ = false;
    const bool had_cursor = filter_.has_after();
    const auto& events = got.answer->events();
    filter_.set_after(events.next());
    filter_.set_limit(limit_);
    if (std::exchange(needs_cursor_, false)) return next;
    const bool has_updates = !events.items().empty() || (had_cursor && events.kept_from() != 0);
    if (!is_endless_) return has_updates || wait_expired ? finish_with(std::move(got)) : next;
    if (has_updates) next.result = std::move(got);
    return next;
  }

 private:
  task::step on_failure(command_result got, bool wait_expired) {
    if (got.failure.code == errc::invalid_state && !std::exchange(is_at_witness_, true))
      return {.what = task::step::kind::wait};
    if (!may_retry_event_query(got.failure.code) || !was_answered_ || wait_expired)
      return finish_with(std::move(got));
    task::step next{.what = task::step::kind::wait,
                    .wait_ms = std::max(event_retry_ms, got.failure.retry_after_ms)};
    if (!std::exchange(contact_lost_, true))
      next.note = "no answer (" + got.failure.message + "); output resumes when a node answers";
    return next;
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const bool is_endless_;
  pb::EventList filter_;
  std::uint32_t limit_ = 0;  // for all requests but the first
  std::uint64_t until_ms_ = 0;
  bool needs_cursor_ = false;  // the first answer only provides the starting index
  bool query_leader_ = false;
  bool is_at_witness_ = false;
  bool was_answered_ = false;
  bool contact_lost_ = false;
};

std::unique_ptr<procedure> make_follower(const procedure_plan& plan) {
  if (plan.inv.has("--until")) return nullptr;
  if (!follows_events(plan.inv) && !plan.inv.has("--wait")) return nullptr;
  return std::make_unique<event_follower>(plan);
}

// ---------------------------------------------------------------- answers

std::string who_text(const pb::Who& who, const node_names& names = {}) {
  return who.node() != 0 ? "node " + names.of(who.node()) : who.name();
}

/// Returns, for example, "192.0.2.7:51234, token 7f3a9c".
std::string from_text(const pb::Who& who) {
  return who.from() + (who.token().empty() ? "" : ", token " + who.token());
}

/// Returns the last output lines if the event is the end of a job, and nothing otherwise.
std::vector<std::string> job_output_lines(const pb::Event& e) {
  if (e.why().code() != pb::Why::JOB_ENDED) return {};
  return {e.why().names().begin(), e.why().names().end()};
}

std::string changed_value_text(const pb::Event::Change& change, const std::string& value) {
  const auto number = parse_unsigned(value);
  const auto& setting = change.setting();
  if (number && setting.ends_with("bytes")) return format_size(*number);
  if (number && setting.ends_with("_seconds") && *number <= UINT32_MAX)
    return format_duration_ms(*number * 1000);
  return value.empty() ? "(unset)" : value;
}

/// The value is printed with its unit.
std::string setting_without_unit(const std::string& setting) {
  const bool has_unit = setting.ends_with("_bytes") || setting.ends_with("_seconds");
  return has_unit ? setting.substr(0, setting.rfind('_')) : setting;
}

/// Returns the lines to print below an event: a job's last output, and the changed settings.
std::vector<std::string> detail_lines(const pb::Event& e) {
  auto out = job_output_lines(e);
  for (const auto& c : e.changes())
    out.push_back(setting_without_unit(c.setting()) + ": " +
                  (c.is_secret() ? "changed (not recorded)"
                                 : changed_value_text(c, c.before()) + " -> " +
                                       changed_value_text(c, c.after())));
  return out;
}

json change_json(const pb::Event::Change& c) {
  return {{"setting", c.setting()},
          {"old", c.is_secret() ? json(nullptr) : json(c.before())},
          {"new", c.is_secret() ? json(nullptr) : json(c.after())}};
}

/// Formats an event for `event follow`. The columns have fixed widths, because events are printed
/// as they arrive.
std::string event_line(const pb::Event& e, const node_names& names, bool is_wide) {
  const auto padded = [](const std::string& text, std::size_t width) {
    return text + std::string(width - std::min(width, display_width(text)) + 2, ' ');
  };
  auto out = padded(std::to_string(e.index()), 6) + padded(format_utc(e.time_ms()), 20) +
             padded(printable(who_text(e.who(), names)), 8);
  if (is_wide) out += padded(printable(from_text(e.who())), 21) + padded(printable(e.kind()), 16);
  const std::string indent(display_width(out), ' ');
  out += printable(e.text()) + "\n";
  for (const auto& line : detail_lines(e)) out += indent + "| " + printable(line) + "\n";
  return out;
}

std::string events_text(const command_result& r, const invocation& inv, std::size_t /*columns*/) {
  const auto& events = r.answer->events();
  const bool is_wide = inv.has("--wide");
  std::string out =
      events.kept_from() == 0 ? "" : "(" + discarded_events_text(events.kept_from()) + ")\n";
  if (follows_events(inv)) {
    for (const auto& e : events.items()) out += event_line(e, inv.names(), is_wide);
    return out;
  }
  if (events.items().empty()) return out + "no events\n";
  text_table table(is_wide
                       ? std::vector<std::string>{">INDEX", "TIME", "WHO", "FROM", "KIND", "WHAT"}
                       : std::vector<std::string>{">INDEX", "TIME", "WHO", "WHAT"});
  for (const auto& e : events.items()) {
    std::vector row{std::to_string(e.index()), format_utc(e.time_ms()),
                    printable(who_text(e.who(), inv.names()))};
    if (is_wide) row.insert(row.end(), {printable(from_text(e.who())), printable(e.kind())});
    row.push_back(printable(event_text(e, inv.names())));
    table.add(row);
    std::ranges::fill(row, std::string{});
    for (const auto& line : detail_lines(e)) {
      row.back() = "| " + printable(line);
      table.add(row);
    }
  }
  return out + table.str() + truncation_note(events.truncated(), std::to_string(events.next()));
}

json event_json(const pb::Event& e) {
  const bool is_known = e.error() < static_cast<std::uint32_t>(errc_count);
  const auto code = is_known ? static_cast<errc>(e.error()) : errc::internal;
  const auto exit_code = job_exit_code(e.why());
  return {{"index", e.index()},
          {"time_ms", e.time_ms()},
          {"who", who_text(e.who())},
          {"kind", e.kind()},
          {"tenant", e.tenant()},
          {"name", e.name()},
          {"node", e.node()},
          {"error", code == errc::ok ? json(nullptr) : json(to_string(code))},
          {"text", e.text()},
          {"from", e.who().from()},
          {"token", e.who().token()},
          {"exit_code", exit_code ? json(*exit_code) : json(nullptr)},
          {"output", job_output_lines(e)},
          {"changes", list_json("changes", e.changes(), change_json).front()}};
}

json list_of_events(const command_result& r, const invocation* /*inv*/) {
  const auto& events = r.answer->events();
  auto out = page_json("events", events.items(), event_json, events.truncated(), events.next());
  out["kept_from"] = events.kept_from();
  return out;
}

}  // namespace

std::string event_lines(const command_result& r) {
  const auto& events = r.answer->events();
  std::string out;
  const auto add = [&](const pb::Event& e) {
    if (!out.empty()) out += '\n';
    out += event_json(e).dump(-1, ' ', false, json::error_handler_t::replace);
  };
  if (events.kept_from() != 0) {
    pb::Event gap;
    gap.set_index(events.kept_from() - 1);
    gap.set_kind("events.gap");
    gap.set_text(discarded_events_text(events.kept_from()));
    add(gap);
  }
  for (const auto& e : events.items()) add(e);
  return out;
}

const resource& event_resource() {
  static const resource all{
      .commands = {{"event", "list", no_args, event_list_flags,
                    "list recent commands and state changes", "event list --vm web -n 20",
                    contract::read("EventList"), action::request, list_events, make_follower},
                   {"event", "follow", no_args, follow_flags,
                    "print events as they occur, until Ctrl-C", "event follow --kind node",
                    contract::read(), action::follow, list_events, make_follower}},
      .views = {{pb::Answer::kEventsFieldNumber, events_text, list_of_events}}};
  return all;
}

}  // namespace blixard::cli
