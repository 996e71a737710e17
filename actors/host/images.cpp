#include "actors/host/images.hpp"

#include <algorithm>
#include <caf/actor_system.hpp>
#include <caf/event_based_actor.hpp>
#include <caf/send.hpp>
#include <utility>

#include "actors/frames.hpp"
#include "actors/watchdog.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/images/chunk.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/tables/permissions_view.hpp"

namespace blixard::actors {
namespace {

constexpr std::uint64_t refresh_interval_ns = 1'000'000'000;
constexpr std::uint64_t schedule_interval_ns = 30'000'000'000;
constexpr std::uint32_t deadline_ms = 5000;
/// Buffer classes for file chunks. The middle class fits the chunk size and parallelism that nodes
/// use when they fetch a file; the others serve clients.
constexpr routing::buffer_classes chunk_buffers{
    {{4 * limits::KiB, 0, 4},
     {images::chunk_head_max + images::fetch_chunk_bytes, 0, images::fetch_window},
     {images::chunk_head_max + images::chunk_bytes, 0, 2}}};

pb::Answer parse_answer(const local_answer& a) {
  pb::Answer result;
  if (!parse(result, a.frame->body())) result.set_error(static_cast<std::uint32_t>(errc::internal));
  return result;
}

}  // namespace

// Only the router holds a reference to the receiving actor, so the actor exits when the router
// releases it.
void look_up(const links& to, const pb::Query& q, std::function<void(const pb::Answer&)> done) {
  // CAF 0.17 dereferences a null pointer if the function has no arguments.
  const auto receiver = to.router->home_system().spawn(
      [](const decltype(done)& reply) -> caf::behavior {
        return {[reply](const local_answer& a) { reply(parse_answer(a)); }};
      },
      std::move(done));
  const frame_header header{
      .kind = frame_kind::query, .deadline_ms = deadline_ms, .request = request_id{1}};
  caf::anon_send(to.router, local_request{frame::make(header, to_slice(q)),
                                          caf::actor_cast<caf::strong_actor_ptr>(receiver)});
}

image_manager::image_manager(caf::actor_config& config, const links& to, shared_info& info,
                             images::image_store& image_store)
    : images_actor::base(config),
      to_(to),
      info_(info),
      store_(image_store),
      chunks_(chunk_buffers),
      encodes_(info.registry->counter<metrics::metric::raft_command_encodes>()) {
  set_exception_handler(must_not_throw("images"));
}

image_manager::behavior_type image_manager::make_behavior() {
  return {
      [this](const local_query& q) { answer(q); },
      [this](const image_command& c) { propose(c); },
      [this](const local_answer& a) { on_answer(a); },
      [this](tick_atom) { tick(); },
  };
}

void image_manager::answer(const local_query& q) {
  if (q.from.is_late(net::monotonic_ns())) return;
  pb::Query query;
  CHECK(parse(query, q.query->body()));  // it was already parsed on arrival
  const auto known = info_.permissions.load();
  const auto granted = known ? known->of(query.who()) : state::permissions{};
  if (!store_.is_open_to(query, [&](std::string_view tenant) { return granted.changes(tenant); })) {
    const auto why = make_error(
        errc::permission_denied,
        state::name_of(query.who()) + " does not have the operator role in the tenant of this task",
        "see `whoami`");
    send(to_.router, answers{{{q.from, error_answer(q.from.request, why, info_.self)}}});
    return;
  }
  if (query.has_file_read()) return read_file(q.from, query.file_read());
  auto a = store_.answer(query);
  a.set_node(info_.self.value());
  send(to_.router, answers{{{q.from, answer_frame(q.from.request, a)}}});
  if (query.has_job_start()) report_tasks();  // a short job waits for this report's answer
}

void image_manager::read_file(const origin& from, const pb::FileRead& wanted) {
  constexpr std::chrono::seconds delay_max{15};  // a node waits 20 s, and later resumes its copy
  if (wanted.is_copy() && store_.limit().reserve(0) > delay_max) {
    const auto why = make_error(errc::overloaded, "other copies use all of --node-bandwidth");
    return send(to_.router, answers{{{from, error_answer(from.request, why, info_.self)}}});
  }
  const auto bytes = std::min<std::size_t>(wanted.bytes(), images::chunk_bytes);
  auto chunk = store_.read(wanted, chunks_.acquire(images::chunk_head_max + bytes));
  store_.was_read(wanted);
  const auto delay =
      wanted.is_copy() ? store_.limit().reserve(chunk.size()) : std::chrono::milliseconds{};
  answers out{
      {{from,
        frame::make({.kind = frame_kind::answer, .cls = priority::normal, .request = from.request},
                    std::move(chunk))}}};
  if (delay.count() == 0) return send(to_.router, std::move(out));
  delayed_send(to_.router, delay, std::move(out));
}

request_id image_manager::send_request(frame_kind kind, slice body) {
  last_request_ = last_request_.next();
  send(to_.router,
       local_request{
           frame::make({.kind = kind, .deadline_ms = deadline_ms, .request = last_request_},
                       std::move(body)),
           caf::actor_cast<caf::strong_actor_ptr>(this)});
  return last_request_;
}

void image_manager::propose(const image_command& c) {
  pb::Command command = *c.command;
  command.set_time_ms(unix_time_ms());
  proposed_[send_request(frame_kind::command, encode_command(command, encodes_))] = c.done;
}

void image_manager::on_answer(const local_answer& a) {
  const auto result = parse_answer(a);
  if (a.request == page_request_) return on_page(result);
  const auto asked = proposed_.extract(a.request);
  if (!asked.empty() && asked.mapped()) asked.mapped()(result);
}

// ---------------------------------------------------------------- syncing with the cluster state

void image_manager::tick() {
  const auto now = net::monotonic_ns();
  const bool due_proposals = now - refreshed_ns_ >= refresh_interval_ns;
  if (const auto via = info_.detours.load(); std::exchange(detours_, via) != via)
    refreshed_index_ = {};
  if (!info_.witness && !page_request_ && (due_proposals || store_.needs_refresh())) refresh();
  const bool was_answered = proposed_.empty();
  store_.limit().set(info_.image_bandwidth.load(std::memory_order_relaxed));
  report_tasks();
  refresh_tasks();
  if (!due_proposals) return;
  refreshed_ns_ = now;
  store_.tick();
  schedule_verification(now);
  if (!info_.registered.load(std::memory_order_acquire) || !was_answered) return;
  if (auto updates = store_.updates(); updates && throttle_.try_acquire(*updates, now))
    propose({std::make_shared<const pb::Command>(std::move(*updates)), nullptr});
}

void image_manager::schedule_verification(std::uint64_t now_ns) {
  if (info_.witness || now_ns - scheduled_ns_ < schedule_interval_ns) return;
  scheduled_ns_ = now_ns;
  pb::Query q;
  q.set_stale(true);
  q.mutable_cluster_status();
  proposed_[send_request(frame_kind::local, to_slice(q))] = [this](const pb::Answer& a) {
    if (a.error() != 0) return;
    store_.verify_due_files(std::chrono::seconds{a.status().settings().verify_every_seconds()},
                            std::chrono::seconds{host_time_ms() / 1000});
  };
}

void image_manager::report_tasks() {
  auto& board = store_.tasks();
  if (incarnation_ == 0) return;
  const auto due_proposals = [this](images::local_tasks& all) {
    return all.due_proposals(incarnation_, net::monotonic_ns());
  };
  for (const auto& report : board.with(due_proposals))
    propose({std::make_shared<const pb::Command>(report.command),
             [&board, report](const pb::Answer& a) {
               board.with([&](images::local_tasks& all) {
                 all.on_answer(report, a, net::monotonic_ns());
               });
             }});
}

void image_manager::refresh_tasks() {
  const auto needs_refresh = [](const images::local_tasks& all) { return all.needs_refresh(); };
  if (is_refreshing_tasks_ || !store_.tasks().with(needs_refresh)) return;
  is_refreshing_tasks_ = true;
  pb::Query q;
  q.set_stale(true);
  q.mutable_task_list()->set_node(info_.self.value());
  q.mutable_task_list()->set_only_jobs(true);
  proposed_[send_request(frame_kind::local, to_slice(q))] = [this](const pb::Answer& a) {
    is_refreshing_tasks_ = false;
    if (a.error() != 0) return;
    store_.tasks().with(
        [&](images::local_tasks& all) { all.refresh(log_index{a.index()}, a.tasks()); });
  };
}

void image_manager::refresh() {
  const auto applied = info_.flags->state().applied;
  const bool registered = info_.registered.load(std::memory_order_acquire);
  if (applied == refreshed_index_ && registered == was_registered_) return;
  refreshed_index_ = applied;
  was_registered_ = registered;
  images_.clear();
  nodes_.clear();
  pb::Query q;
  q.set_stale(true);
  q.mutable_image_list();
  page_request_ = send_request(frame_kind::local, to_slice(q));
}

/// Handles one page of a refresh, which reads all pages of images and then all pages of nodes.
void image_manager::on_page(const pb::Answer& page) {
  page_request_ = {};
  if (page.error() != 0) {
    refreshed_index_ = {};
    return;
  }
  pb::Query q;
  q.set_stale(true);
  if (page.has_images()) {
    images_.insert(images_.end(), page.images().items().begin(), page.images().items().end());
    if (page.images().next().empty())
      q.mutable_node_list();
    else
      q.mutable_image_list()->set_after(page.images().next());
  } else {
    for (const auto& node : page.nodes().nodes())
      nodes_.emplace_back(node).set_address(
          data_address(detours_.get(), node_id{node.id()}, node.address()));
    for (const auto& node : page.nodes().nodes())
      if (node.id() == info_.self.value()) incarnation_ = was_registered_ ? node.incarnation() : 0;
    if (page.nodes().next() == 0) return store_.refresh(images_, nodes_, was_registered_);
    q.mutable_node_list()->set_after(page.nodes().next());
  }
  page_request_ = send_request(frame_kind::local, to_slice(q));
}

}  // namespace blixard::actors
