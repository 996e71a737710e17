// The part of relay_shell that manages the connections to other nodes and runs the relay's jobs.
#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>

#include "messages/check.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/io/relay_shell.hpp"

namespace blixard::disks {
namespace {

constexpr std::uint64_t number_mask = UINT32_MAX;
constexpr unsigned first_shift = 32;  // position of a comparison's first checksum index in `op`

/// Limits how long opening a replica may take, even if it keeps sending `alive`.
constexpr std::uint64_t open_within_ms = 15'000;

constexpr const char* no_helper_thread = "no thread is available to read the local disk";

std::string text_of(std::span<const std::byte> body) {
  return {reinterpret_cast<const char*>(body.data()), body.size()};
}

/// Returns true if a comparison may take data for different, unread, where the replica has zeroes.
/// It could be zeroes too, so this is only for a replica that has no usable content to lose.
bool may_skip_reads(const replication::action& a, const replication::decision& decided) {
  using condition = replication::stamp::condition;
  return a.what == replication::action::kind::compare && !decided.has_differences() &&
         (a.mark.status == condition::none || a.mark.status == condition::inconsistent);
}

}  // namespace

// ---------------------------------------------------------------- connections

relay_shell::connection* relay_shell::find_connection(node_id node) noexcept {
  const auto found =
      std::ranges::find_if(connections_, [&](const auto& w) { return w->node == node; });
  return found == connections_.end() ? nullptr : found->get();
}

void relay_shell::dial(node_id node) {
  auto* w = find_connection(node);
  if (w == nullptr) {
    connections_.push_back(std::make_unique<connection>(node, writer_, scratch_, is_fenced_));
    w = connections_.back().get();
  }
  const auto& decided = relay_->decided();
  const auto replica = std::ranges::find(decided.replicas, node, &replication::replica::node);
  const auto where = replica == decided.replicas.end() ? std::string{} : replica->address;
  w->dialled_ms = w->last_activity_ms = now_ms_;
  if (const auto ok = w->to.dial(node, where, decided.generation); !ok)
    on_connection_lost(*w, ok.error());
}

void relay_shell::poll_connections() {
  const std::size_t first = first_polled_server + servers_.size();
  const bool may_time_out = now_ms_ >= relay_->wake_ms();
  // Connections that were created during this turn are not in polled_ yet.
  for (std::size_t i = first; i < polled_.size(); ++i) {
    auto& w = *connections_[i - first];
    if (w.to.fd() < 0) continue;
    if ((may_time_out && w.to.recall()) || (polled_[i].revents != 0 && polled_[i].fd == w.to.fd()))
      read_connection(w);
    if (w.to.fd() < 0 || w.to.now() == link::state::ready) continue;
    if (now_ms_ >= w.last_activity_ms + replication::silence_ms ||
        now_ms_ >= w.dialled_ms + open_within_ms)
      on_connection_lost(w, make_error(errc::timeout, "it does not answer"));
  }
  for (std::uint32_t i = 0; i < ops_.size() && reads_ > 0; ++i) {
    auto* const w = find_connection(ops_[i].read_from);
    if (w == nullptr) continue;
    const auto since_ms = ops_[i].since_ms;
    if (now_ms_ >= std::max(since_ms, w->last_activity_ms) + replication::silence_ms ||
        now_ms_ >= since_ms + replication::stuck_ms)
      on_connection_lost(*w, make_error(errc::timeout, "it does not answer"));
  }
}

void relay_shell::read_connection(connection& w) {
  const bool was_ready = w.to.now() == link::state::ready;
  if (const auto ok = w.to.turn(); !ok) return on_connection_lost(w, ok.error());
  w.last_activity_ms = now_ms_;
  if (w.to.now() != link::state::ready) return;
  if (!was_ready) {
    relay_->connected(w.node, w.to.remote_stamp(), now_ms_);
    may_have_updates_ = true;
  }
  while (w.to.now() == link::state::ready) {
    const auto next = w.to.next();
    if (!next) return on_connection_lost(w, next.error());
    if (!*next) return;
    on_message(w, **next);
  }
}

void relay_shell::on_message(connection& w, const message_stream::received& m) {
  const auto number = static_cast<std::uint32_t>(m.head.op & number_mask);
  const auto use = m.head.what == verb::alive ? op_use::job : m.head.op >> op_use::shift;
  if (m.head.what != verb::alive)
    w.waits_since_ms = 0;
  else if (w.waits_since_ms == 0)
    w.waits_since_ms = now_ms_;
  if (w.waits_since_ms != 0) watch_drives_soon();
  if (use == op_use::mark) return;
  if (use == op_use::read) return on_remote_read(w, number, m);
  auto* const j = use == op_use::job && m.head.what != verb::alive ? find_job(number) : nullptr;
  // A failed repair may have been the only report of a failed sync.
  if (j != nullptr && is_range_job(*j) &&
      (m.head.result == errc::ok || m.head.what != verb::repair)) {
    relay_->keepalive(w.node, now_ms_);
    return on_range_reply(*j, m);
  }
  if (m.head.result != errc::ok) {
    if (j == nullptr || m.head.what != verb::checksums) return fail(w.node, text_of(m.body));
    note("node " + to_string(w.node) + " cannot read its replica: " + text_of(m.body));
    j->seen.unreadable_remotely = true;  // to a comparison, these ranges differ
  }
  if (use == op_use::late) {
    if (m.head.what == verb::flush) w.late.flushed();
    relay_->arrived(w.node, number, now_ms_);
    may_have_updates_ = may_have_updates_ || qemu_ended_;
    send_late(w);
  } else if (use == op_use::write && number < ops_.size()) {
    relay_->answered(w.node, number, now_ms_);
  } else if (use == op_use::flush) {
    relay_->flushed(w.node, m.head.op - (op_use::flush << op_use::shift), now_ms_);
  } else {
    on_job(w, m);
  }
}

void relay_shell::close(connection& w) {
  w.to.close();
  w.late.clear();
  w.has_kept_marks = false;
  w.waits_since_ms = 0;
  // A repair that has reached the helper thread ends with its result.
  const auto repair = std::ranges::find_if(jobs_, [&w](const job& j) {
    return j.replica == w.node && j.what > action::kind::look_up && j.is_local_done;
  });
  if (repair != jobs_.end()) cancelled_repair_ = repair->number;
  std::erase_if(jobs_, [&w](const job& j) {
    return j.replica == w.node && (j.what <= action::kind::look_up || j.is_local_done);
  });
  for (std::uint32_t i = 0; i < ops_.size() && reads_ > 0; ++i)
    if (ops_[i].read_from == w.node) {
      stop_reading(ops_[i]);
      read_remote(i);
    }
}

void relay_shell::on_connection_lost(connection& w, const error& why) {
  close(w);
  relay_->lost(w.node, why.message, now_ms_);
  may_have_updates_ = true;
}

void relay_shell::fail(node_id node, const std::string& why) {
  if (auto* w = find_connection(node)) close(*w);
  relay_->failed(node, why, now_ms_);
  may_have_updates_ = true;
}

void relay_shell::flush_connections() {
  for (std::size_t i = 0; i < connections_.size(); ++i) {
    auto& w = *connections_[i];
    if (!w.to.wants_flush()) continue;
    if (const auto ok = w.to.flush(); !ok) {
      on_connection_lost(w, ok.error());
      run_actions();
    }
  }
}

// ---------------------------------------------------------------- guest requests

void relay_shell::forward(const action& a) {
  auto* w = find_connection(a.replica);
  // the connection is lost, which is reported separately
  if (w == nullptr || w->to.now() != link::state::ready) return;
  auto& o = ops_[a.op];
  message m{
      .disk = o.part.disk, .op = op_use::write << op_use::shift | a.op, .offset = o.part.offset};
  if (o.now == op::step::flush) {
    m.what = verb::flush;
    return send(*w, a, m);
  }
  if (o.request.what != nbd_request::kind::write) {
    m.what = verb::zeroes;
    m.length = o.part.length;
    return send(*w, a, m);
  }
  m.what = verb::write;
  if (!o.crc) o.crc = crc_of(o.request.data.bytes());
  send(*w, a, m, o.request.data.share(), o.crc);
}

void relay_shell::send_flush(const action& a) {
  if (auto* w = find_connection(a.replica); w != nullptr && w->to.is_ready())
    w->to.send({.what = verb::flush, .op = op_use::flush << op_use::shift | a.last_write});
}

void relay_shell::send(connection& w, const action& a, const message& m, const slice& data,
                       std::optional<std::uint32_t> crc) {
  if (!a.late) return w.to.send(m, data, crc);
  auto head = m;
  head.op = op_use::late << op_use::shift | a.job;
  w.late.put({head, data, crc}, m.what == verb::flush);
  send_late(w);
}

void relay_shell::send_late(connection& w) {
  while (auto next = w.late.next()) w.to.send(next->head, std::move(next->data), next->crc);
}

// ---------------------------------------------------------------- jobs

relay_shell::job* relay_shell::find_job(std::uint64_t number) noexcept {
  const auto found = std::ranges::find(jobs_, number, &job::number);
  return found == jobs_.end() ? nullptr : &*found;
}

/// `w` is null if only the local replica is verified.
void relay_shell::ask_for_checksums(connection* w, job& j, std::uint64_t op_field) {
  j.local_sums.resize(j.ranges.count);
  j.remote_sums.resize(j.ranges.count);
  layout_.for_each_extent(j.ranges, [&](const place& p, std::uint32_t first) {
    j.last = p;
    j.next_data = layout_.size_of(p.disk);
    if (w == nullptr) return;
    ++j.left;
    w->to.send({.what = verb::checksums,
                .disk = p.disk,
                .op = op_field | std::uint64_t{first} << first_shift,
                .offset = p.offset,
                .length = p.length});
  });
}

void relay_shell::start_job(const action& a) {
  const bool is_own = a.replica == writer_.self;
  auto* w = is_own ? nullptr : find_connection(a.replica);
  if (!is_own && (w == nullptr || w->to.now() != link::state::ready)) return;
  job j{.number = a.job,
        .what = a.what,
        .replica = a.replica,
        .ranges = a.ranges,
        .saves = a.saves,
        .records = a.records};
  const std::uint64_t number = op_use::job << op_use::shift | a.job;
  if (a.what == action::kind::list_changes) {
    ask_for_changes(*w, j, number);
    return finish_if_done(jobs_.emplace_back(std::move(j)));
  }
  local_job local_sums{.number = a.job, .ranges = a.ranges, .mark = a.mark};
  const bool compares = a.what == action::kind::compare || a.what == action::kind::verify;
  if (compares) {
    local_sums.what = local_job::kind::compare;
    ask_for_checksums(w, j, number);
  } else if (a.what == action::kind::check_ranges) {
    local_sums.what = local_job::kind::compare;
  } else if (a.what == action::kind::copy_ranges) {
    local_sums.what = local_job::kind::read_ranges;
  } else if (!is_own) {
    j.left = 1;
    const bool stamps = a.what == action::kind::write_stamp;
    w->to.send({.what = stamps ? verb::stamp : verb::flush,
                .op = number,
                .offset = a.mark.generation,
                .length = encode_stamp_state(a.mark)});
  }
  j.is_local_done = !is_own && j.left == 1 && !compares;
  j.is_local_last = may_skip_reads(a, relay_->decided());
  if (!j.is_local_done && !j.is_local_last && !helper_->post(local_sums)) {
    if (a.what != action::kind::verify) return fail(a.replica, no_helper_thread);
    j.is_local_done = j.seen.unreadable_locally = true;
  }
  finish_if_done(jobs_.emplace_back(std::move(j)));
}

void relay_shell::on_job(connection& w, const message_stream::received& m) {
  relay_->keepalive(w.node, now_ms_);
  auto* const j = find_job(m.head.op & number_mask);
  if (m.head.what == verb::alive || j == nullptr || j->left == 0) return;
  if (m.head.what == verb::checksums && m.head.result == errc::ok) {
    const auto first = (m.head.op >> first_shift) & 0xFFFF;
    if (m.body.size() != ranges_in(m.head.length) * checksum_bytes ||
        first + ranges_in(m.head.length) > j->remote_sums.size())
      return fail(w.node, "its checksums do not match the request");
    shorten_all(m.body, std::span{j->remote_sums}.subspan(first));
  }
  if (m.head.what == verb::changes && !add_changes(*j, m))
    return fail(w.node, "its list of changes is invalid");
  if (m.head.disk == j->last.disk) j->next_data = std::min(j->next_data, m.head.offset);
  if (--j->left == 0 && j->is_local_last &&
      !helper_->post({.what = local_job::kind::compare,
                      .number = j->number,
                      .ranges = j->ranges,
                      .remote = j->remote_sums}))
    return fail(w.node, no_helper_thread);
  finish_if_done(*j);
}

void relay_shell::process_helper_results() {
  std::vector<local_result> results;
  {
    const std::scoped_lock lock{mutex_};
    results.swap(results_);
  }
  for (auto& r : results) {
    auto* const j = find_job(r.number);
    if (j == nullptr) continue;  // the job was cancelled
    if (is_range_job(*j)) {
      on_range_result(*j, r);
      continue;
    }
    if (r.failure && j->what != action::kind::verify) {
      on_helper_failure(*j, r);
      continue;
    }
    if (r.failure) note("the local disk: " + r.failure->message);
    j->seen.unreadable_locally = std::ranges::count(r.sums, replication::unreadable_sum) != 0;
    j->anomalies = std::move(r.anomalies);
    if (j->replica == writer_.self) j->remote_sums = r.sums;
    j->is_local_done = true;
    j->local_sums = std::move(r.sums);
    j->next_data = std::min(j->next_data, r.next_data);
    if (!r.chunks.empty()) send_chunks(*j, r.chunks);
    finish_if_done(*j);
  }
}

void relay_shell::on_helper_failure(job& j, const local_result& r) {
  const auto replica = j.replica;
  std::erase_if(jobs_, [&r](const job& one) { return one.number == r.number; });
  if (replica == writer_.self) {
    on_drive_error(*r.failure);
    return fail(replica, r.failure->message);
  }
  if (auto* w = find_connection(replica)) close(*w);
  relay_->failed_locally(replica, "the local disk: " + r.failure->message, now_ms_);
  may_have_updates_ = true;
  on_drive_error(*r.failure);
}

void relay_shell::send_chunks(job& j, std::vector<local_result::chunk>& chunks) {
  auto* const w = find_connection(j.replica);
  CHECK(w != nullptr);
  j.sent_ms = now_ms_;
  for (auto& [where, data] : chunks) {
    ++j.left;
    message m{.what = data.empty() ? verb::zeroes : verb::write,
              .disk = where.disk,
              .op = op_use::job << op_use::shift | j.number,
              .offset = where.offset,
              .length = data.empty() ? where.length : 0};
    if (j.saves && !j.seen.unreadable_locally) {
      m.what = verb::repair;
      m.length = replication::any_content;
      if (data.empty()) data = slice::copy_of(std::string(where.length, '\0'));
    }
    w->to.send(m, std::move(data));
  }
}

/// Returns one bit for each range that counts as different.
std::uint64_t relay_shell::differences_in(const job& j) {
  static_assert(replication::compare_ranges_max <= 64);
  std::uint64_t out = 0;
  for (std::size_t i = 0; i < j.remote_sums.size(); ++i) {
    const auto range = j.ranges.first + i;
    if (j.local_sums[i] == j.remote_sums[i]) continue;
    if (j.what == action::kind::verify ||
        relay_->found_difference(j.number, range, j.local_sums[i], j.remote_sums[i],
                                 expectation_of(j.anomalies, range)))
      out |= std::uint64_t{1} << i;
  }
  return out;
}

void relay_shell::finish_if_done(job& j) {
  if (j.left > 0 || !j.is_local_done) return;
  const bool verifies = j.what == action::kind::verify;
  const auto number = j.number;
  relay_->found_anomalies(number, j.anomalies);
  auto seen = j.seen;
  seen.differ = differences_in(j);
  const auto result = j.sent_ms != 0 ? now_ms_ - j.sent_ms : seen.differ;
  if (verifies) std::tie(seen.local, seen.remote) = std::pair{j.local_sums[0], j.remote_sums[0]};
  const auto end = j.last.offset + j.last.length;
  const bool is_read = !seen.unreadable_locally && !seen.unreadable_remotely;
  seen.holes = is_read && j.next_data > end ? (j.next_data - end) / range_bytes : 0;
  if (seen.holes != 0) relay_->skip_holes(number, seen.holes);
  if (j.records && (is_read || j.ranges.count == 1)) record_checksums(j, seen.holes);
  if (j.what == action::kind::list_changes && layout_.fits_in_a_run())
    relay_->narrow(number, j.changed, j.discarded_map);
  std::erase_if(jobs_, [number](const job& one) { return one.number == number; });
  if (verifies)
    relay_->verify_finished(number, seen, now_ms_);
  else
    relay_->finished(number, result, now_ms_);
  may_have_updates_ = true;
}

}  // namespace blixard::disks
