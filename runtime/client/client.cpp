#include "runtime/client/client.hpp"

#include <sys/epoll.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <deque>

#include "messages/check.hpp"
#include "messages/schema/cluster.pb.h"
#include "messages/unique_fd.hpp"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/durations.hpp"
#include "runtime/client/client_lane.hpp"

namespace blixard::client {
namespace {

constexpr std::uint64_t never = UINT64_MAX;
// How long a leader hint is used. It then expires, so that the client does not stick to a leader
// that has been partitioned from the cluster.
constexpr std::uint64_t leader_hint_ttl_ns = 1'000 * ns_per_ms;
constexpr std::uint64_t leader_search_interval_ns = 5'000 * ns_per_ms;
// A node with outstanding requests is pinged after this much silence, and counts as hung if the
// ping is unanswered for as long again.
constexpr std::uint64_t silence_ns = 500 * ns_per_ms;
constexpr std::uint32_t leader_query_timeout_ms = 1'000;
constexpr std::uint64_t leader_query_interval_ns = 200 * ns_per_ms;
// Maximum outstanding requests on the leader's connection, safely below the node's own limit.
constexpr std::size_t leader_outstanding_max =
    limits::client_outstanding_max - limits::client_outstanding_max / 8;
// A stopping leader refuses requests until another node takes over. A request that all nodes
// refused is retried after this pause, in total for longer than a node takes to stop.
constexpr std::uint64_t refused_pause_ns = 100 * ns_per_ms;
constexpr std::size_t refused_rounds_max = 15;
constexpr std::size_t rounds_max = 12;  // each round doubles the timeout, up to over an hour
// low bits of a call ID: the slot; high bits: its use count
constexpr std::uint64_t slot_bits = 24;

struct slot {
  call_id id = 0;  // 0 if the slot is free
  std::uint64_t uses = 0;
  blixard::client::request request;
  reply_fn done;
  std::size_t lane = 0;
  std::uint64_t deadline_ns = never;
  bool is_internal = false;           // submitted by the client itself
  bool may_join = false;              // it may travel in a batch
  std::size_t refusals = 0;           // refusals by nodes that did not process it
  std::uint64_t paused_until_ns = 0;  // paused after all nodes refused; 0 if not
  bool appended = false;              // its bytes are in a link's output stream
  std::size_t link = 0;               // that link
  std::uint64_t stream_start = 0;     // its offset in that stream
  std::uint64_t received_before = 0;  // bytes received on that link by then
};

/// A connection and its bookkeeping.
struct link {
  link(int epoll_fd, std::uint32_t index, const options& how, net::tls_scratch& scratch)
      : io(epoll_fd, index, how, scratch) {}

  client_lane io;
  std::size_t lane = 0;         // the lane that it belongs to
  std::size_t address = 0;      // index of its node's address
  std::size_t outstanding = 0;  // unanswered requests in its stream
  bool retired = false;         // abandoned by its lane; closed when nothing is outstanding

  // Hang detection, used while requests are outstanding and there are other addresses:
  std::uint64_t received_ns = 0;  // time of the last input, or of the first outstanding request
  std::uint64_t pinged_ns = 0;    // 0 if no ping was sent since then
  std::uint64_t next_leader_query_ns = 0;  // when to ask another node for the leader, once hung
  call_id leader_query = 0;                // the outstanding leader query, or 0
};

/// Returns true if an encoded pb::Answer has the error `unavailable`, which a stopping node returns
/// without processing the request. The error code is the first field, so no parsing is needed.
bool is_unavailable_error(std::span<const std::byte> answer) noexcept {
  constexpr auto code = std::byte{static_cast<std::uint8_t>(errc::unavailable)};
  static_assert(pb::Answer::kErrorFieldNumber == 1 && code < std::byte{0x80});
  return answer.size() >= 2 && answer[0] == std::byte{1 << 3} && answer[1] == code;
}

/// The connection state of a lane: its current address, and the requests waiting for it.
struct route {
  std::size_t link = 0;               // the connection for new requests
  std::size_t address = 0;            // the address being tried or in use
  std::size_t tries_left = 0;         // addresses left in this round
  std::size_t rounds = 0;             // earlier rounds that reached no node
  bool had_timeout = false;           // an address timed out in this round
  std::uint64_t deadline_ns = never;  // for the connect and the hello
  std::deque<call_id> waiting;        // requests not yet appended to a stream
  std::string failures;               // this round's errors, for the message
  std::string previous_failures;      // the previous round's errors
  error refusal{.code = errc::ok};    // this round's TLS rejection; `ok` if none
};

}  // namespace

class client::impl {
 public:
  explicit impl(options how) : options_(std::move(how)) {
    CHECK(!options_.addresses.empty());
    CHECK_GE(options_.lanes, std::size_t{1});
    epoll_ = unique_fd{::epoll_create1(EPOLL_CLOEXEC)};
    CHECK_GE(epoll_.get(), 0);
    if (options_.tls) scratch_.make();
    for (std::size_t i = 0; i < options_.lanes; ++i) {
      routes_.emplace_back();
      routes_.back().address = i % options_.addresses.size();
      routes_.back().link = allocate_link(i);
    }
  }
  ~impl() = default;
  impl(const impl&) = delete;
  impl& operator=(const impl&) = delete;

  call_id submit(const request& r, std::size_t lane, reply_fn done) {
    const auto index = allocate_slot();
    auto& s = slots_[index];
    s.id = ++s.uses << slot_bits | index;
    s.request = r;
    s.done = std::move(done);
    s.lane = lane % routes_.size();
    const auto now = monotonic_ns();
    s.deadline_ns = now + r.timeout_ms * ns_per_ms;
    s.appended = false;
    s.may_join = !r.in_order || r.kind == frame_kind::command;  // a get may overtake puts
    s.refusals = 0;
    s.paused_until_ns = 0;
    next_deadline_ns_ = std::min(next_deadline_ns_, s.deadline_ns);
    ++outstanding_;
    if (lane_of(s.lane).state() == lane_state::ready && routes_[s.lane].waiting.empty())
      append(s, now);
    else
      routes_[s.lane].waiting.push_back(s.id);
    return s.id;
  }

  void cancel(call_id id) {
    if (auto* s = find(id)) free_slot(*s);
  }

  /// Waits up to `wait_ms` (-1 for no limit) for events, and processes them.
  void process(int wait_ms) {
    std::array<epoll_event, 256> events;
    const int n =
        ::epoll_wait(epoll_.get(), events.data(), static_cast<int>(events.size()), wait_ms);
    for (int i = 0; i < n; ++i) handle_event(events[static_cast<std::size_t>(i)]);
    const auto now = monotonic_ns();
    if (now >= next_deadline_ns_) expire(now);
    for (std::size_t i = 0; i < routes_.size(); ++i) advance(i);
    if (retired_count_ > 0) flush_retired_links();
    run_failure_callbacks();
  }

  /// Returns the milliseconds until process() is due, or -1 if only input can make it due.
  [[nodiscard]] int wait_ms() const {
    if (!failed_calls_.empty()) return 0;
    for (std::size_t i = 0; i < routes_.size(); ++i) {
      const auto state = lane_of(i).state();
      if (lane_of(i).wants_flush()) return 0;
      if ((state == lane_state::idle || state == lane_state::ready) && !routes_[i].waiting.empty())
        return 0;
    }
    if (links_[in_order_link_].io.wants_flush()) return 0;  // may be a retired link
    if (next_deadline_ns_ == never) return -1;
    const auto now = monotonic_ns();
    if (now >= next_deadline_ns_) return 0;
    return static_cast<int>(
        std::min<std::uint64_t>((next_deadline_ns_ - now) / ns_per_ms + 1, 3'600'000));
  }

  [[nodiscard]] int epoll_fd() const noexcept { return epoll_.get(); }
  [[nodiscard]] std::size_t outstanding() const noexcept { return outstanding_; }
  [[nodiscard]] node_id peer() const noexcept { return lane_of(0).peer(); }
  [[nodiscard]] greeting greeted() const noexcept { return lane_of(0).greeted(); }

 private:
  [[nodiscard]] client_lane& lane_of(std::size_t route) { return links_[routes_[route].link].io; }
  [[nodiscard]] const client_lane& lane_of(std::size_t route) const {
    return links_[routes_[route].link].io;
  }

  /// Returns an unused link, assigned to `lane`.
  std::size_t allocate_link(std::size_t lane) {
    if (free_links_.empty()) {
      free_links_.push_back(links_.size());
      links_.emplace_back(epoll_.get(), static_cast<std::uint32_t>(links_.size()), options_,
                          scratch_);
    }
    const auto index = free_links_.back();
    free_links_.pop_back();
    links_[index].lane = lane;
    links_[index].next_leader_query_ns = 0;
    return index;
  }

  std::size_t allocate_slot() {
    if (free_slots_.empty()) {
      slots_.emplace_back();
      CHECK_LT(slots_.size(), std::size_t{1} << slot_bits);
      return slots_.size() - 1;
    }
    const auto index = free_slots_.back();
    free_slots_.pop_back();
    return index;
  }

  slot* find(call_id id) {
    const auto index = id & ((std::uint64_t{1} << slot_bits) - 1);
    if (id == 0 || index >= slots_.size() || slots_[index].id != id) return nullptr;
    return &slots_[index];
  }

  reply_fn free_slot(slot& s) {
    free_slots_.push_back(s.id & ((std::uint64_t{1} << slot_bits) - 1));
    detach_from_link(s);
    s.id = 0;
    s.deadline_ns = never;
    s.request.body = {};
    if (!std::exchange(s.is_internal, false)) --outstanding_;
    return std::exchange(s.done, {});
  }

  /// Removes a request from the accounting of the link that it was appended to.
  void detach_from_link(slot& s) {
    if (!std::exchange(s.appended, false)) return;
    --links_[s.link].outstanding;
    if (s.request.in_order) --in_order_count_;
  }

  void append(slot& s, std::uint64_t now) {
    const auto left = s.deadline_ns > now ? (s.deadline_ns - now) / ns_per_ms : 0;
    s.link = link_for(s, now);
    if (s.request.in_order) {
      ++in_order_count_;
      in_order_link_ = s.link;
    }
    auto& to = links_[s.link];
    if (to.outstanding == 0) {
      to.received_ns = now;
      to.pinged_ns = 0;
      if (has_other_addresses()) next_deadline_ns_ = std::min(next_deadline_ns_, now + silence_ns);
    }
    s.received_before = to.io.bytes_received();
    const frame_header header{
        .kind = s.request.kind,
        .cls = priority::normal,
        .length = static_cast<std::uint32_t>(s.request.body.size()),
        .deadline_ms = static_cast<std::uint32_t>(std::max<std::uint64_t>(left, 1)),
        .request = request_id{s.id},
        .target = s.request.target};
    // A node refuses a batch as a whole, so none may reach across its limit.
    if (to.outstanding == limits::client_outstanding_max) to.io.close_batches();
    s.stream_start = s.may_join ? to.io.append_or_join(header, s.request.body)
                                : to.io.append(header, s.request.body.bytes());
    s.appended = true;
    ++to.outstanding;
  }

  /// Selects the lane's own link, or a link to the leader if the request would be forwarded there
  /// anyway. The first link to the leader is filled up to its limit, because one busy connection is
  /// cheaper for both sides than several quiet ones.
  [[nodiscard]] std::size_t link_for(const slot& s, std::uint64_t now) const {
    const auto own = routes_[s.lane].link;
    if (s.request.in_order && in_order_count_ > 0 &&
        links_[in_order_link_].io.state() == lane_state::ready)
      return in_order_link_;
    if (!leader_ || now >= leader_until_ns_ || s.request.target ||
        s.request.kind == frame_kind::local)
      return own;
    for (const auto& r : routes_) {
      const auto& k = links_[r.link];
      if (is_leader_link(k) && k.outstanding < leader_outstanding_max) return r.link;
    }
    return own;
  }

  [[nodiscard]] bool is_leader_link(const link& k) const {
    return k.io.state() == lane_state::ready && k.io.peer() == leader_;
  }

  void set_leader_hint(node_id leader) {
    const auto now = monotonic_ns();
    leader_ = leader;
    leader_until_ns_ = now + leader_hint_ttl_ns;
    if (now < next_leader_search_ns_ || std::ranges::any_of(routes_, [&](const route& r) {
          return is_leader_link(links_[r.link]);
        }))
      return;
    next_leader_search_ns_ = now + leader_search_interval_ns;
    for (std::size_t i = 0; i < routes_.size(); ++i)
      if (lane_of(i).state() == lane_state::idle) connect(i);
  }

  /// Fails a request. Its callback runs at the end of process().
  void fail(slot& s, error e) { failed_calls_.push_back({free_slot(s), std::move(e)}); }

  void run_failure_callbacks() {
    // Callbacks may submit requests that fail immediately, so run only the current batch.
    auto batch = std::exchange(failed_calls_, {});
    for (auto& [done, e] : batch)
      if (done) done(tl::unexpected(std::move(e)));
  }

  void handle_event(const epoll_event& event) {
    const std::size_t i = event.data.u32;
    auto& lane = links_[i].io;
    if (lane.state() == lane_state::idle) return;  // closed by an earlier event of this turn
    const bool connecting = lane.state() == lane_state::connecting;
    if (connecting || (event.events & EPOLLOUT) != 0)
      if (auto ok = lane.writable(); !ok) return on_connection_lost(i, ok.error());
    if (connecting || (event.events & (EPOLLIN | EPOLLERR | EPOLLHUP)) == 0) return;
    if (auto ok = lane.readable(); !ok) return on_connection_lost(i, ok.error());
    links_[i].received_ns = monotonic_ns();
    links_[i].pinged_ns = 0;
    receive(i);
  }

  void receive(std::size_t i) {
    while (true) {
      auto next = links_[i].io.next_frame();
      if (!next) return on_connection_lost(i, next.error());
      if (!*next) return;
      const auto& [header, body] = **next;
      auto* s = find(header.request.value());
      if (header.kind != frame_kind::answer || s == nullptr || !s->appended || s->link != i)
        continue;
      if (header.target) set_leader_hint(header.target);
      if (is_unavailable_error(body) && retry_on_next_node(*s)) continue;
      if (body.empty() && s->request.kind == frame_kind::query &&
          std::exchange(s->may_join, false)) {
        detach_from_link(*s);  // its value did not fit into the batch's answer
        routes_[s->lane].waiting.push_back(s->id);
        continue;
      }
      const auto done = free_slot(*s);
      if (done) done(body);
    }
  }

  /// Requeues a refused request for the lane's next node, which also gets all new requests. Pauses
  /// after each full round. Returns false if the request targets a specific node, would overtake
  /// ordered requests, or has been refused too often.
  bool retry_on_next_node(slot& s) {
    const auto round = options_.addresses.size();
    if (!has_other_addresses() || s.request.target || (s.request.in_order && in_order_count_ > 1) ||
        ++s.refusals >= round * refused_rounds_max)
      return false;
    detach_from_link(s);
    const auto& k = links_[s.link];
    if (leader_ == k.io.peer()) leader_ = {};
    if (!k.retired) retire(s.link);
    if (s.refusals % round == 0) {
      s.paused_until_ns = monotonic_ns() + refused_pause_ns;
      next_deadline_ns_ = std::min(next_deadline_ns_, s.paused_until_ns);
    } else {
      routes_[s.lane].waiting.push_back(s.id);
    }
    return true;
  }

  /// Removes the requests for which `should_requeue(slot&)` is true from a link. They wait for the
  /// lane's next connection, in their original order and ahead of new requests.
  template <class F>
  void requeue_if(std::size_t i, F should_requeue) {
    std::vector<const slot*> again;
    for (auto& s : slots_) {
      if (s.id == 0 || !s.appended || s.link != i || !should_requeue(s)) continue;
      detach_from_link(s);
      again.push_back(&s);
    }
    std::ranges::sort(again, std::greater{}, &slot::stream_start);
    for (const auto* s : again) routes_[s->lane].waiting.push_front(s->id);
  }

  /// Handles a lost connection. Requests that may have been sent fail; the others wait for the next
  /// address.
  void on_connection_lost(std::size_t i, const error& reason) {
    const auto& why = reason.message;
    auto& k = links_[i];
    auto& r = routes_[k.lane];
    const auto& address = options_.addresses[k.address];
    const bool was_ready = k.io.state() == lane_state::ready;
    requeue_if(i, [&](slot& s) {
      if (s.stream_start >= k.io.written()) return true;  // definitely not sent
      fail(s, make_error(errc::connection_lost,
                         "the connection to " + to_string(address) + " was lost: " + why));
      return false;
    });
    const bool falls_back_to_plain =
        options_.plain_on_loopback && is_loopback(address) && k.io.remote_lacks_tls();
    k.io.close();
    if (k.retired || (falls_back_to_plain && k.io.start(address, client_lane::without_tls))) return;
    if (was_ready) r.tries_left = 0;  // a new round begins with the next address
    if (reason.code == errc::unauthenticated) r.refusal = reason;
    r.failures += (r.failures.empty() ? "" : "; ") + to_string(address) + ": " + why;
    r.address = (r.address + 1) % options_.addresses.size();
    if (was_ready || r.tries_left > 0) return;
    ++r.rounds;
    if (!std::exchange(r.had_timeout, false)) fail_waiting_requests(k.lane);
  }

  /// Called when every address has refused. Fails the waiting requests, none of which was sent.
  void fail_waiting_requests(std::size_t i) {
    auto& r = routes_[i];
    for (const auto id : std::exchange(r.waiting, {}))
      if (auto* s = find(id)) fail(*s, unreachable_error(r, "no node can be reached"));
    forget_failures(r);
  }

  /// Builds the error for a request that was never sent. A TLS rejection takes precedence, because
  /// the user can fix it.
  [[nodiscard]] error unreachable_error(const route& r, std::string what) const {
    const auto& why = r.failures.empty() ? r.previous_failures : r.failures;
    if (!why.empty()) what += " (" + why + ")";
    if (r.refusal.code != errc::ok)
      return make_error(r.refusal.code, std::move(what), r.refusal.hint);
    return make_error(
        errc::unavailable, std::move(what),
        options_.hint_if_unreached.empty()
            ? "check that a node is running there, or choose another with --connect HOST:PORT"
            : options_.hint_if_unreached);
  }

  static void forget_failures(route& r) {
    r.previous_failures = std::exchange(r.failures, {});
    r.refusal = {.code = errc::ok};
  }

  /// Connects or flushes a lane, depending on its state.
  void advance(std::size_t i) {
    auto& lane = lane_of(i);
    auto& r = routes_[i];
    if (lane.state() == lane_state::ready) {
      if (std::exchange(r.deadline_ns, never) != never) {  // it has just connected
        r.tries_left = 0;
        r.rounds = 0;
        r.failures.clear();
        forget_failures(r);
      }
      for (; !r.waiting.empty(); r.waiting.pop_front())
        if (auto* s = find(r.waiting.front())) append(*s, monotonic_ns());
      if (lane.wants_flush())
        if (auto ok = lane.flush(); !ok) on_connection_lost(r.link, ok.error());
    }
    if (r.waiting.empty()) return;
    std::erase_if(r.waiting, [this](call_id id) { return find(id) == nullptr; });
    if (lane.state() == lane_state::idle && !r.waiting.empty()) connect(i);
  }

  void connect(std::size_t i) {
    auto& r = routes_[i];
    if (r.tries_left == 0) {
      r.tries_left = options_.addresses.size();
      forget_failures(r);
    }
    auto& k = links_[r.link];
    while (k.io.state() == lane_state::idle && r.tries_left > 0) {
      --r.tries_left;
      r.deadline_ns = monotonic_ns() + timeout_ns(r);
      next_deadline_ns_ = std::min(next_deadline_ns_, r.deadline_ns);
      k.address = r.address;
      if (auto ok = k.io.start(options_.addresses[r.address]); !ok)
        on_connection_lost(r.link, ok.error());
    }
  }

  /// Abandons the link to a hung or stopping node. New requests go to the next address.
  void retire(std::size_t link) {
    auto& k = links_[link];
    k.retired = true;
    ++retired_count_;
    auto& r = routes_[k.lane];
    r.link = allocate_link(k.lane);
    r.address = (r.address + 1) % options_.addresses.size();
    r.tries_left = 0;  // start a new round, in which the hung node comes last
  }

  void flush_retired_links() {
    for (std::size_t i = 0; i < links_.size(); ++i) {
      auto& k = links_[i];
      if (!k.retired) continue;
      if (k.io.wants_flush())
        if (auto ok = k.io.flush(); !ok) on_connection_lost(i, ok.error());
      if (k.outstanding > 0) continue;
      cancel(std::exchange(k.leader_query, 0));
      k.io.close();
      k.retired = false;
      --retired_count_;
      free_links_.push_back(i);
    }
  }

  /// Returns true if the node has sent nothing since this request was sent, and there are other
  /// addresses to try.
  [[nodiscard]] bool is_node_hung(const slot& s) const {
    const auto& k = links_[s.link];
    return has_other_addresses() && !k.retired && k.io.bytes_received() == s.received_before;
  }

  [[nodiscard]] bool has_other_addresses() const noexcept { return options_.addresses.size() > 1; }

  /// Checks whether a node with outstanding requests is hung. Returns the time of the next check.
  std::uint64_t check_for_hang(std::size_t i, std::uint64_t now) {
    auto& k = links_[i];
    if (k.outstanding == 0 || k.io.state() != lane_state::ready) return never;
    if (now < k.received_ns + silence_ns) return k.received_ns + silence_ns;
    if (k.pinged_ns == 0) {
      (void)k.io.append({.kind = frame_kind::hello, .deadline_ms = 1}, {});
      k.pinged_ns = now;
    }
    if (now < k.pinged_ns + silence_ns) return k.pinged_ns + silence_ns;
    if (!k.retired) {
      if (leader_ == k.io.peer()) leader_ = {};
      retire(i);
    }
    if (k.leader_query != 0) return never;  // the query has its own deadline
    if (now < k.next_leader_query_ns) return k.next_leader_query_ns;
    query_leader(i);
    return never;
  }

  /// Asks the lane's next node who the leader is, to resolve the requests outstanding on hung link
  /// `i`.
  void query_leader(std::size_t i) {
    pb::Query query;
    query.set_stale(true);
    query.mutable_cluster_status();
    const auto bytes = query.SerializeAsString();
    links_[i].leader_query =
        submit({.kind = frame_kind::local,
                .body = slice::copy_of(bytes),
                .target = {},
                .timeout_ms = leader_query_timeout_ms},
               links_[i].lane, [this, i](const reply& r) {
                 pb::Answer a;
                 const bool ok = r && a.ParseFromArray(r->data(), static_cast<int>(r->size()));
                 on_leader_reply(i, node_id{ok ? a.status().leader() : 0});
               });
    find(links_[i].leader_query)->is_internal = true;
    --outstanding_;
  }

  /// Handles the reply to that query; the ID is 0 if the leader is unknown. If the hung node is
  /// still the leader, it may yet complete its requests. Otherwise reads are resent and commands
  /// fail with an unknown outcome, because even unsent bytes may be delivered when the node
  /// resumes. Local requests keep waiting.
  void on_leader_reply(std::size_t i, node_id leader) {
    auto& k = links_[i];
    const auto hung = k.io.peer();
    k.leader_query = 0;
    k.next_leader_query_ns = monotonic_ns() + leader_query_interval_ns;
    next_deadline_ns_ = std::min(next_deadline_ns_, k.next_leader_query_ns);
    if (!leader || leader == hung) return;
    k.next_leader_query_ns = never;
    set_leader_hint(leader);
    requeue_if(i, [&](slot& s) {
      const auto kind = s.request.kind;
      if (kind != frame_kind::query && kind != frame_kind::local)
        fail(s, make_error(errc::leadership_lost,
                           "node " + to_string(hung) + " is not responding, and node " +
                               to_string(leader) + " is now the leader",
                           "the command may or may not have been applied"));
      return kind == frame_kind::query;
    });
  }

  /// Returns the timeout for one address. It doubles with each round, for slow nodes, but always
  /// leaves waiting requests time for the remaining addresses. A single address gets all the time
  /// available.
  [[nodiscard]] std::uint64_t timeout_ns(const route& r) {
    const auto now = monotonic_ns();
    const bool only = options_.addresses.size() == 1 && !r.waiting.empty();
    std::uint64_t out = (options_.connect_timeout_ms * ns_per_ms)
                        << (only ? rounds_max : std::min(r.rounds, rounds_max));
    for (const auto id : r.waiting)
      if (const auto* s = find(id); s != nullptr && s->deadline_ns > now)
        out = std::min(out, (s->deadline_ns - now) / (r.tries_left + 1));
    return out;
  }

  /// Fails the connects and requests that have timed out, and computes the next deadline.
  void expire(std::uint64_t now) {
    for (auto& r : routes_) {
      const auto state = links_[r.link].io.state();
      const bool opening = state == lane_state::connecting || state == lane_state::greeting;
      if (!opening || now < r.deadline_ns) continue;
      r.had_timeout = true;
      on_connection_lost(r.link, make_error(errc::unavailable, no_answer));
    }
    next_deadline_ns_ = never;
    for (auto& s : slots_) {
      if (s.id != 0 && now >= s.deadline_ns) {
        if (s.appended) {
          if (is_node_hung(s)) retire(s.link);
          fail(s, make_error(errc::timeout,
                             "no answer within " + std::to_string(s.request.timeout_ms) + " ms"));
        } else if (s.paused_until_ns != 0) {
          fail(s, make_error(errc::unavailable,
                             "all nodes refused the request because they are stopping"));
        } else {
          fail(s, unreachable_error(routes_[s.lane], "no node was reached within " +
                                                         std::to_string(s.request.timeout_ms) +
                                                         " ms"));
        }
      }
      if (s.id == 0) continue;
      if (s.paused_until_ns != 0 && now >= s.paused_until_ns) {
        s.paused_until_ns = 0;
        routes_[s.lane].waiting.push_back(s.id);
      }
      next_deadline_ns_ = std::min(
          {next_deadline_ns_, s.deadline_ns, s.paused_until_ns != 0 ? s.paused_until_ns : never});
    }
    if (has_other_addresses())
      for (std::size_t i = 0; i < links_.size(); ++i) {
        const auto next = check_for_hang(i, now);
        next_deadline_ns_ = std::min(next_deadline_ns_, next);
      }
    for (const auto& r : routes_) {
      const auto state = links_[r.link].io.state();
      if (state == lane_state::connecting || state == lane_state::greeting)
        next_deadline_ns_ = std::min(next_deadline_ns_, r.deadline_ns);
    }
  }

  struct failed_call {
    reply_fn done;
    error why;
  };

  options options_;
  net::tls_scratch scratch_;  // empty without TLS
  unique_fd epoll_;           // outlives the links
  std::deque<link> links_;    // stable indexes, which epoll events refer to
  std::vector<std::size_t> free_links_;
  std::size_t retired_count_ = 0;
  std::vector<route> routes_;
  std::deque<slot> slots_;  // stable references, because callbacks may submit
  std::vector<std::uint64_t> free_slots_;
  std::vector<failed_call> failed_calls_;
  std::size_t outstanding_ = 0;
  std::size_t in_order_count_ = 0;  // outstanding ordered requests, all on in_order_link_
  std::size_t in_order_link_ = 0;
  std::uint64_t next_deadline_ns_ = never;
  node_id leader_;  // the leader named in the last forwarded answer, or 0
  std::uint64_t leader_until_ns_ = 0;
  std::uint64_t next_leader_search_ns_ = 0;
};

client::client(options how)
    : has_credentials_(how.tls != nullptr), impl_(std::make_unique<impl>(std::move(how))) {}
client::~client() = default;

call_id client::submit(const request& r, reply_fn done) {
  return impl_->submit(r, 0, std::move(done));
}
call_id client::submit(const request& r, std::size_t lane, reply_fn done) {
  return impl_->submit(r, lane, std::move(done));
}
void client::cancel(call_id id) { impl_->cancel(id); }
int client::wait_fd() const { return impl_->epoll_fd(); }
int client::wait_ms() const { return impl_->wait_ms(); }
void client::process() { impl_->process(0); }

void client::poll(int timeout_ms) {
  const int own = impl_->wait_ms();
  impl_->process(own < 0 ? timeout_ms : timeout_ms < 0 ? own : std::min(own, timeout_ms));
}

std::size_t client::outstanding() const noexcept { return impl_->outstanding(); }
node_id client::connected_node() const noexcept { return impl_->peer(); }
greeting client::last_greeting() const noexcept { return impl_->greeted(); }

}  // namespace blixard::client
