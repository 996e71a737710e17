#include "runtime/api/event_stream.hpp"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/api/call.hpp"
#include "runtime/api/responses.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::api {
namespace {

constexpr std::uint32_t event_long_poll_ms = 1'900;  // how long a query waits for events
constexpr std::uint32_t batch_pause_ms = 50;  // pause between queries, unless more events are ready
constexpr std::uint32_t page_events = 256;    // a page also includes the rest of its last log entry
// After a `change`, the client repeats its queries. The more the cluster is writing, the longer the
// stream therefore waits before it reports the next one.
constexpr std::uint64_t change_pause_per_entry_ms = 10;
constexpr std::uint64_t change_pause_max_ms = 5'000;

class event_stream final : public exchange {
 public:
  event_stream(event_plan plan, client::port& node, client_end& client)
      : plan_(std::move(plan)), node_(node), client_(client) {}
  ~event_stream() override {
    if (pending_) node_.cancel(*pending_);
  }

  void turn() override {
    if (!std::exchange(has_begun_, true))
      return resolve_nodes(
          plan_.list,
          [this](const auto& r, client::reply_fn done) { send_request(r, std::move(done)); },
          [this](const tl::expected<void, error>& ok) { ok ? begin() : fail(ok.error()); });
    if (!pending_ && client_.unsent() == 0 && client_.now().mono_ms >= next_request_ms_)
      request_events();
  }

 private:
  void begin() {
    const auto list = plan_.list.spec->build(plan_.list, {});
    if (!list) return fail(list.error());
    if (!parse(query_, list->body)) return fail(make_error(errc::internal, "not a query"));
    query_.set_stale(true);
    auto& wanted = *query_.mutable_event_list();
    if (plan_.resume) wanted.set_after(*plan_.resume);
    wanted.set_limit(wanted.has_after() && !plan_.coalesce ? page_events : 1);
    request_events();
  }

  void send_request(const client::request& r, client::reply_fn done) {
    pending_ = node_.submit(r, [this, then = std::move(done)](const client::reply& answer) {
      pending_.reset();
      then(answer);
    });
  }

  void request_events() {
    send_request(cli::build::make_request(query_.stale() ? frame_kind::local : frame_kind::query,
                                          query_, {}),
                 [this](const client::reply& r) { on_events(cli::result_of(r)); });
  }

  void on_events(const cli::command_result& r) {
    if (query_.stale()) local_node_ = r.node;  // otherwise the leader answered
    if (r.failure.code == errc::overloaded && is_open_)
      return pause(std::max(batch_pause_ms, r.failure.retry_after_ms));
    if (r.failure.code == errc::invalid_state && query_.stale()) {  // a witness has no events
      query_.set_stale(false);
      return request_events();
    }
    if (!r.ok()) return fail(r.failure);
    const auto& got = r.answer->events();
    auto& wanted = *query_.mutable_event_list();
    if (wanted.after() != 0 && got.kept_from() != 0 && !plan_.coalesce)
      return fail(make_error(errc::not_found,
                             "the events before index " + std::to_string(got.kept_from()) +
                                 " are no longer stored",
                             "fetch the list again, and follow from its index"),
                  410);
    if (!std::exchange(is_open_, true))
      client_.open_stream({.content_type = "text/event-stream",
                           .headers = "Cache-Control: no-store\r\nX-Accel-Buffering: no\r\n"
                                      "X-Content-Type-Options: nosniff\r\n"});
    const bool has_events = wanted.has_after() && !got.items().empty();
    std::uint64_t next = std::max(wanted.after(), got.next());
    std::uint32_t pause_ms = has_events && got.truncated() ? 0 : batch_pause_ms;
    if (plan_.coalesce) {
      next = std::max(next, r.index.value());
      pause_ms = write_change(has_events, next - wanted.after());
    } else if (has_events) {
      write_events(r);
    }
    wanted.set_after(next);
    wanted.set_limit(plan_.coalesce ? 1 : page_events);
    // The pause and the wait together must not delay the next pulse.
    wanted.set_wait_ms(event_long_poll_ms + batch_pause_ms - std::max(pause_ms, batch_pause_ms));
    write_pulse(next);
    pause(pause_ms);
  }

  /// Reports a change if one is due. `entries` were applied since the previous query. Returns the
  /// pause before the next one.
  std::uint32_t write_change(bool has_events, std::uint64_t entries) {
    const std::uint64_t now_ms = client_.now().mono_ms;
    has_change_ = has_change_ || has_events;
    if (has_change_ && now_ms >= next_change_ms_) {
      client_.write("event: change\ndata: {}\n\n");
      has_change_ = false;
      next_change_ms_ = now_ms + std::min(entries * change_pause_per_entry_ms, change_pause_max_ms);
    }
    return static_cast<std::uint32_t>(std::clamp<std::uint64_t>(
        std::max(next_change_ms_, now_ms) - now_ms, batch_pause_ms, event_long_poll_ms));
  }

  /// Only the last event of a log entry gets an ID, so a client that resumes after an ID has the
  /// whole entry.
  void write_events(const cli::command_result& r) {
    const auto rendered = nlohmann::ordered_json::parse(cli::render_json(r, &plan_.list));
    const auto& all = rendered.at("result").at("events");
    for (std::size_t i = 0; i < all.size(); ++i) {
      const auto& index = all[i].at("index");
      const bool ends_entry = i + 1 == all.size() || all[i + 1].at("index") != index;
      client_.write("event: event\n" + (ends_entry ? "id: " + index.dump() + "\n" : "") +
                    "data: " + all[i].dump() + "\n\n");
    }
  }

  void write_pulse(std::uint64_t index) {
    const nlohmann::ordered_json pulse{{"index", index},
                                       {"node", local_node_.value()},
                                       {"leader", plan_.leader().value()},
                                       {"time_ms", client_.now().wall_ms}};
    client_.write("event: pulse\nid: " + std::to_string(index) + "\ndata: " + pulse.dump() +
                  "\n\n");
  }

  void pause(std::uint32_t ms) {
    next_request_ms_ = client_.now().mono_ms + ms;
    client_.wake_at(next_request_ms_);
  }

  void fail(const error& why, int status = 0) {
    if (!is_open_) return client_.answer(failure(why, status));
    client_.write("event: failure\ndata: " + failure_json(why) + "\n\n");
    client_.end_stream();
  }

  event_plan plan_;
  client::port& node_;
  client_end& client_;
  pb::Query query_;
  node_id local_node_;
  std::optional<client::call_id> pending_;
  std::uint64_t next_request_ms_ = 0;
  std::uint64_t next_change_ms_ = 0;
  bool has_change_ = false;  // not reported yet
  bool has_begun_ = false;
  bool is_open_ = false;
};

}  // namespace

std::unique_ptr<exchange> make_event_stream(event_plan plan, client::port& node,
                                            client_end& client) {
  return std::make_unique<event_stream>(std::move(plan), node, client);
}

}  // namespace blixard::api
