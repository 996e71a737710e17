#include "runtime/disks/io/replica_server.hpp"

#include <poll.h>
#include <sys/eventfd.h>

#include <fcntl.h>
#include <algorithm>
#include <cstring>
#include <utility>

#include "messages/check.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/disks/files/checksums.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/files/stored_checksums.hpp"
#include "runtime/disks/io/block_repair.hpp"

namespace blixard::disks {
namespace {

constexpr int reads_per_turn = 8;
// Reading stops while more than this many bytes of replies are queued.
constexpr std::size_t queue_max_bytes = 8 * limits::MiB;
// The largest disk that the cluster accepts. The size of a change map follows from the disk's.
constexpr std::uint64_t replica_max_bytes = std::uint64_t{1} << 50U;

tl::unexpected<error> refuse(const char* why) {
  return tl::unexpected(make_error(errc::invalid_argument, why));
}

tl::expected<void, error> check_extent(const message& m, std::uint64_t length,
                                       const replica_file* file) {
  if (file == nullptr) return refuse("the disk is not open");
  if (length > file->bytes() || m.offset > file->bytes() - length)
    return refuse("the request extends beyond the end of the disk");
  return {};
}

}  // namespace

replica_server::replica_server(replica_server_owner& owner, std::string data_dir, const settings& s,
                               node_id writer, std::unique_ptr<net::byte_stream> stream)
    : owner_(owner),
      data_dir_(std::move(data_dir)),
      settings_(s),
      writer_(writer),
      wake_(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)),
      pending_stream_(std::move(stream)) {}

replica_server::~replica_server() { end(); }

bool replica_server::start() {
  return wake_ && thread_.start([this] { run(); });
}

void replica_server::end() noexcept {
  ending_ = true;
  const std::uint64_t one = 1;
  [[maybe_unused]] const auto n = ::write(wake_.get(), &one, sizeof one);
}

void replica_server::run() {
  scratch_.make();
  pending_stream_->move_to(scratch_);
  stream_ = std::make_unique<message_stream>(std::move(pending_stream_));
  began_ = received_at_ = sent_at_ = clock::now();
  error why = make_error(errc::unavailable, "this node closed the connection");
  {
    const std::scoped_lock lock{stream_mutex_};
    worker keepalives{"blixard-alive"};
    auto ok = keepalives.start([&] {
      while (keepalives.sleep(alive_every)) send_keepalive();
    });
    while (ok && !ending_) ok = turn();
    if (!ok) why = ok.error();
    ending_ = true;
    wait_for_direct_writes();
  }
  direct_.reset();
  syncer_.stop();
  worker_.stop();
  results_.clear();
  for (auto& disk : disks_)
    if (const auto closing = std::move(disk)) {
      closing->changes().close();
      closing->end_direct_writes();
    }
  stream_.reset();
  owner_.ended(*this, why);
}

// ---------------------------------------------------------------- connection

int replica_server::wait_ms(clock::time_point now) const {
  auto until = clock::time_point::max();
  if (is_working()) until = std::min(until, silent_since() + alive_every);
  if (direct_ && direct_->empty())
    until = std::min(until, direct_used_at_ + settings_.keep_buffers);
  if (!any_open_ && worker_jobs_ == 0) until = std::min(until, began_ + settings_.open_within);
  if (stream_->has_partial()) until = std::min(until, received_at_ + settings_.message_within);
  if (until == clock::time_point::max()) return -1;
  const auto left = std::chrono::ceil<std::chrono::milliseconds>(until - now).count();
  return static_cast<int>(std::max<std::int64_t>(left, 0));
}

tl::expected<void, error> replica_server::turn() {
  const bool is_full = stream_->queued_bytes() > queue_max_bytes;
  const auto events = stream_->events();
  std::array<pollfd, 3> fds{{{stream_->fd(), is_full ? short{POLLOUT} : events, 0},
                             {wake_.get(), POLLIN, 0},
                             {direct_ ? direct_->fd() : -1, POLLIN, 0}}};
  {
    const thread_watch::idle waiting;
    (void)::poll(fds.data(), fds.size(), wait_ms(clock::now()));
  }
  take_results(fds[1].revents != 0);
  if ((fds[0].revents & ~POLLOUT) != 0)
    if (auto ok = read_and_serve(); !ok) return ok;
  const auto now = clock::now();
  if (!any_open_ && now >= began_ + settings_.open_within && worker_jobs_ == 0)
    return tl::unexpected(make_error(errc::timeout, "no disk was opened in time"));
  if (stream_->has_partial() && now >= received_at_ + settings_.message_within)
    return tl::unexpected(
        make_error(errc::timeout, "the rest of a message did not arrive in time"));
  if (direct_ && direct_->empty() && now >= direct_used_at_ + settings_.keep_buffers)
    direct_.reset();
  const bool is_slow = is_working() && now >= silent_since() + alive_every;
  // On a slow link, one message can take longer than the writer waits for a sign of life.
  const bool is_receiving = stream_->has_partial() && received_at_ >= sent_at_ + alive_every;
  if ((is_slow || is_receiving) && stream_->queued_bytes() == 0)
    stream_->send({.what = verb::alive});
  if (stream_->queued_bytes() > 0) sent_at_ = now;
  return stream_->flush();
}

void replica_server::take_results(bool is_woken) {
  if (is_woken) {
    std::uint64_t count = 0;
    [[maybe_unused]] const auto n = ::read(wake_.get(), &count, sizeof count);
    process_results();
  }
  if (direct_)
    for (const auto& r : direct_->take_results()) written(r.head, r.bytes, r.outcome);
}

tl::expected<void, error> replica_server::read_and_serve() {
  for (int i = 0; i < reads_per_turn; ++i) {
    const auto has_data = stream_->read();
    if (!has_data) return tl::unexpected(has_data.error());
    if (!*has_data) return {};
    received_at_ = clock::now();
    record_received_writes();
    for (;;) {
      const auto next = stream_->next();
      if (!next) return tl::unexpected(next.error());
      if (!*next) break;
      if (auto ok = serve(**next); !ok) return ok;
    }
    // Send pending replies before reading the next large message.
    take_results(false);
    if (stream_->queued_bytes() > 0) return {};
  }
  return {};
}

/// Records all writes in the input buffer before the first is performed, so that one sync saves
/// their intents. Each is recorded again in its turn, because a mark or checkpoint may come
/// between.
void replica_server::record_received_writes() {
  for (auto bytes = stream_->unread(); bytes.size() >= header_bytes;) {
    const auto next = decode(bytes);
    if (!next || next->head.what != verb::write || next->head.disk >= disks_max) return;
    const auto* file = disks_[next->head.disk].get();
    if (!check_extent(next->head, next->body_bytes, file)) return;
    (void)file->changes().record(next->head.offset, next->body_bytes);
    bytes = bytes.subspan(std::min(bytes.size(), header_bytes + next->body_bytes));
  }
}

tl::expected<void, error> replica_server::serve(const message_stream::received& m) {
  const auto* file = m.head.disk < disks_max ? disks_[m.head.disk].get() : nullptr;
  if (file != nullptr && direct_writes::suit(*file, m) &&
      check_extent(m.head, m.body.size(), file)) {
    write_directly(*file, m);
    return {};
  }
  wait_for_direct_writes();
  switch (m.head.what) {
    case verb::write:
    case verb::zeroes:
      write(m);
      return {};
    case verb::repair:
      repair(m);
      return {};
    case verb::flush:
    case verb::stamp:
      wait_for_sync(m.head);
      return {};
    case verb::mark:  // it takes effect here, in order with the writes
      if (m.head.disk < disks_max && disks_[m.head.disk] && m.head.offset != 0)
        disks_[m.head.disk]->changes().set_mark(m.head.offset);
      return post_job(m);
    case verb::kept_changes:
    case verb::keep:
      return keep_mark(m);
    case verb::open:
    case verb::read:
    case verb::changes:
    case verb::checksums:
    case verb::is_unchanged:
    case verb::store_checksums:
    case verb::peek:
      return post_job(m);
    case verb::alive:
      break;
  }
  return refuse("the message is not a request");
}

tl::expected<void, error> replica_server::keep_mark(const message_stream::received& m) {
  const auto* file = m.head.disk < disks_max ? disks_[m.head.disk].get() : nullptr;
  if (file == nullptr) return refuse("the disk is not open");
  const auto words = words_in(m.body);
  kept_changes_.insert(kept_changes_.end(), words.begin(), words.end());
  // Each 64 ranges take at most two words.
  if (kept_changes_.size() > ranges_in(file->bytes()) / 32 + 2)
    return refuse("the changes since a mark do not fit the disk");
  if (m.head.what == verb::keep)
    file->changes().keep(m.head.offset, m.head.length, std::exchange(kept_changes_, {}));
  reply(m.head, {});
  return {};
}

void replica_server::reply(message m, const tl::expected<void, error>& outcome) {
  if (outcome) return stream_->send(m);
  m.result = outcome.error().code;
  stream_->send(m, slice::copy_of(outcome.error().message));
}

// ---------------------------------------------------------------- writes and syncs

template <class F>
auto replica_server::with_keepalives(const F& slow_work) {
  stream_mutex_.unlock();
  auto outcome = slow_work();
  stream_mutex_.lock();
  received_at_ = clock::now();  // the writer is not to blame for the delay
  return outcome;
}

/// Also sends the replies to earlier writes, which may be waiting behind a slow one.
void replica_server::send_keepalive() {
  const std::unique_lock lock{stream_mutex_, std::try_to_lock};
  if (!lock) return;
  if (stream_->queued_bytes() == 0) stream_->send({.what = verb::alive});
  (void)stream_->flush();
}

void replica_server::repair(const message_stream::received& m) {
  const auto* file = m.head.disk < disks_max ? disks_[m.head.disk].get() : nullptr;
  auto answer = m.head;
  auto ok = check_extent(m.head, m.body.size(), file);
  if (ok && (m.body.empty() || m.body.size() > range_bytes || m.head.offset % range_bytes != 0))
    ok = refuse("the range to repair is invalid");
  if (!ok) return reply(answer, ok);
  const auto is_done = with_keepalives([&] {
    return repair_block({file->directory(), file->fd(), file->changes()}, m.head.offset, m.body,
                        {m.head.length});
  });
  answer.length = is_done == true ? 1 : 0;
  reply(answer, is_done.map([](bool) {}));
}

void replica_server::write(const message_stream::received& m) {
  const bool zeroes = m.head.what == verb::zeroes;
  const auto* file = m.head.disk < disks_max ? disks_[m.head.disk].get() : nullptr;
  const std::uint64_t length = zeroes ? m.head.length : m.body.size();
  if (const auto ok = check_extent(m.head, length, file); !ok) return reply(m.head, ok);
  written(m.head, m.body.size(), with_keepalives([&] {
            return zeroes ? file->zeroes(m.head.offset, length)
                          : file->write(m.head.offset, m.body);
          }));
}

void replica_server::write_directly(const replica_file& file, const message_stream::received& m) {
  if (!direct_) direct_.emplace(wake_.get(), settings_.may_use_uring);
  wait_for_direct_writes(&m);
  if (const auto ok = with_keepalives([&] { return direct_->start(file, m); }); !ok)
    reply(m.head, ok);
  direct_used_at_ = received_at_;
}

/// Waits until `next_one` may start, or without it, until all direct writes have ended.
void replica_server::wait_for_direct_writes(const message_stream::received* next_one) {
  while (direct_ && !(next_one != nullptr ? direct_->has_room_for(*next_one) : direct_->empty())) {
    (void)stream_->flush();  // an error recurs at the end of the turn
    std::array<pollfd, 2> fds{{{wake_.get(), POLLIN, 0}, {direct_->fd(), POLLIN, 0}}};
    (void)with_keepalives([&] { return ::poll(fds.data(), fds.size(), -1); });
    take_results(fds[0].revents != 0);
  }
}

/// A write counts only from here on, so no sync claims one that is still in flight.
void replica_server::written(const message& m, std::size_t bytes,
                             const tl::expected<void, error>& outcome) {
  ++written_;
  dirty_ |= 1U << m.disk;
  dirty_bytes_ += bytes;
  reply(m, outcome);
  if (dirty_bytes_ >= unsynced_max_bytes) begin_sync();
}

void replica_server::wait_for_sync(const message& m) {
  waiting_.push_back({m, written_});
  if (syncing_) return;
  if (sync_error_ || durable_ == written_) return synced({durable_, 0}, {}, {});
  begin_sync();
}

void replica_server::begin_sync() {
  if (syncing_ || durable_ == written_) return;
  syncing_ = true;
  cached_bytes_ += std::exchange(dirty_bytes_, 0);
  const bool evicts = cached_bytes_ >= unsynced_max_bytes;
  if (evicts) cached_bytes_ = 0;
  hand_over(syncer_,
            [this, job = sync_job{written_, std::exchange(dirty_, 0), evicts}] { do_sync(job); });
}

// Answers the requests that were waiting for this sync.
void replica_server::synced(const sync_job& job, const message& outcome, const slice& why) {
  if (outcome.result != errc::ok) sync_error_ = make_error(outcome.result, std::string{why.text()});
  if (!sync_error_) durable_ = job.mark;
  std::erase_if(waiting_, [this](const waiting& w) {
    if (!sync_error_ && w.mark > durable_) return false;
    if (sync_error_) {
      reply(w.what, tl::unexpected(*sync_error_));
    } else if (w.what.what == verb::stamp) {
      ++worker_jobs_;
      hand_over(worker_, [this, stamp = w.what] { do_job({stamp, {}, {}}); });
    } else {
      reply(w.what, {});
    }
    return true;
  });
  if (!waiting_.empty()) begin_sync();
}

void replica_server::do_sync(const sync_job& job) {
  result r;
  r.synced = job;
  for (std::size_t i = 0; i < disks_max; ++i) {
    if ((job.disks >> i & 1U) == 0) continue;
    if (auto ok = disks_[i]->sync(); !ok) {
      r.reply.result = ok.error().code;
      r.body = slice::copy_of(ok.error().message);
    }
  }
  post_result(std::move(r));
  for (std::size_t i = 0; i < disks_max && job.evicts; ++i)
    if ((job.disks >> i & 1U) != 0) disks_[i]->evict();
}

/// Closes the connection if the worker refuses the job. The writer reconnects later.
void replica_server::hand_over(worker& to, worker::job job) {
  if (!to.post(std::move(job))) ending_ = true;
}

// ---------------------------------------------------------------- worker jobs

tl::expected<void, error> replica_server::post_job(const message_stream::received& m) {
  if (worker_jobs_ >= jobs_max) return refuse("too many requests at a time");
  worker_job job{m.head, {}, {}};
  const std::string_view body{reinterpret_cast<const char*>(m.body.data()), m.body.size()};
  if (m.head.what == verb::changes || m.head.what == verb::store_checksums) job.text = body;
  if (m.head.what == verb::peek) job.uuid = uuid_text(body);
  if (m.head.what == verb::open) {
    if (m.head.disk >= disks_max || disks_[m.head.disk] || body.size() < uuid_bytes)
      return refuse("the request to open a disk is invalid");
    job.uuid = uuid_text(body.substr(0, uuid_bytes));
    job.text = body.substr(uuid_bytes);
  }
  ++worker_jobs_;
  hand_over(worker_, [this, job = std::move(job)] { do_job(job); });
  return {};
}

void replica_server::do_job(const worker_job& job) {
  result r;
  r.reply = job.what;
  tl::expected<void, error> done;
  if (job.what.what == verb::open)
    done = open(job, r);
  else if (job.what.what == verb::stamp)
    done = put_stamps(job);
  else if (job.what.what == verb::mark || job.what.what == verb::changes ||
           job.what.what == verb::is_unchanged || job.what.what == verb::store_checksums)
    done = use_change_map(job, r);
  else if (job.what.what == verb::peek)
    done = peek(job, r);
  else
    done = read_or_hash(job, r);
  if (!done) {
    r.reply.result = done.error().code;
    r.body = slice::copy_of(done.error().message);
  }
  post_result(std::move(r));
}

tl::expected<void, error> replica_server::open(const worker_job& job, result& to) {
  if (job.what.length > replica_max_bytes) return refuse("the disk is too large");
  if (auto ok = owner_.claim(*this, job.uuid, job.what.offset); !ok) return ok;
  writer_generation_ = job.what.offset;
  const auto fill = [&](const std::string& path) {
    owner_.fill(job.uuid, path,
                [this] { return !ending_ && clock::now() < began_ + settings_.fill_within; });
  };
  auto file = replica_file::open(data_dir_, job.uuid, job.what.length, job.text, fill);
  if (!file) return tl::unexpected(file.error());
  const auto current = read_stamp(file->directory());
  if (!current) return tl::unexpected(current.error());
  file->allow_direct_writes();
  to.reply.offset = current->generation;
  to.reply.length = encode_stamp_state(*current);
  to.body = slice::copy_of(std::span{&feature::change_maps, 1});
  to.opened = std::make_unique<replica_file>(std::move(*file));
  return {};
}

tl::expected<void, error> replica_server::read_or_hash(const worker_job& job, result& to) {
  const auto& m = job.what;
  const auto* file = m.disk < disks_max ? disks_[m.disk].get() : nullptr;
  if (auto ok = check_extent(m, m.length, file); !ok) return ok;
  if (m.what == verb::read) {
    if (m.length > body_max_bytes) return refuse("the read is too large");
    auto bytes = buffer::make(m.length);
    if (auto ok = read_at(file->fd(), m.offset, {bytes->data(), m.length}); !ok) return ok;
    const auto* begin = bytes->data();
    to.body = slice{std::move(bytes), begin, m.length};
    return {};
  }
  const auto count = ranges_in(m.length);
  if (count > checksums_max || m.offset % range_bytes != 0)
    return refuse("the requested ranges are invalid");
  std::vector<checksum> sums(count);
  const auto scratch = buffer::make(range_bytes);
  if (auto ok = checksums_of(file->fd(), m.offset, m.length, sums, {scratch->data(), range_bytes});
      !ok)
    return ok;
  to.body = slice::copy_of(std::as_bytes(std::span{sums}));
  to.reply.offset = skip_holes(file->fd(), m.offset + m.length, m.length);
  return {};
}

tl::expected<void, error> replica_server::peek(const worker_job& job, result& to) const {
  if (job.uuid.empty() || job.what.length > range_bytes) return refuse("the request is invalid");
  const auto directory = directory_of(data_dir_, job.uuid);
  const unique_fd data{::open((directory + "/data").c_str(), O_RDONLY | O_CLOEXEC)};
  return read_text_at(data.get(), job.what.offset, job.what.length, "cannot read the replica")
      .map([&](const std::string& block) {
        const auto mark = read_stamp(directory).value_or(replication::stamp{});  // unusable
        const bool is_complete = mark.status == replication::stamp::condition::complete;
        to.reply.offset = is_complete ? mark.generation : 0;
        to.body = slice::copy_of(block);
      });
}

tl::expected<void, error> replica_server::use_change_map(const worker_job& job, result& to) {
  const auto* file = job.what.disk < disks_max ? disks_[job.what.disk].get() : nullptr;
  if (file == nullptr) return refuse("the disk is not open");
  if (job.what.what == verb::mark) {
    file->changes().checkpoint();
    return {};
  }
  if (job.what.what == verb::is_unchanged) {
    const auto written = file->changes().written_since(job.what.offset, job.what.length);
    to.reply.length = written == change_file::written::no ? 1 : 0;
    return {};
  }
  if (job.what.what == verb::store_checksums) {
    to.reply.length = store_list_part(file->directory(), job.what.offset, job.text) ? 1 : 0;
    return {};
  }
  to.reply.offset = 0;
  to.body = slice::copy_of(file->changes().doubt());
  for (const auto mark : words_in(std::as_bytes(std::span{job.text}))) {
    const auto runs = file->changes().changes_since(mark);
    if (!runs) continue;
    const auto words = words_of(*runs);
    to.reply.offset = mark;
    to.body = slice::copy_of(std::as_bytes(std::span{words}));
    break;
  }
  return {};
}

tl::expected<void, error> replica_server::put_stamps(const worker_job& job) {
  const auto mark = stamp_of(job.what.offset, job.what.length);
  if (mark.status != replication::stamp::condition::complete &&
      mark.status != replication::stamp::condition::inconsistent)
    return refuse("the stamp is invalid");
  for (const auto& disk : disks_) {
    if (!disk) continue;
    if (auto ok = check_data_file(disk->directory(), disk->fd(), disk->bytes()); !ok) return ok;
    if (auto ok = write_stamp(disk->directory(), mark, writer_generation_); !ok) return ok;
  }
  return {};
}

void replica_server::post_result(result r) {
  {
    const std::scoped_lock lock{mutex_};
    results_.push_back(std::move(r));
  }
  const std::uint64_t one = 1;
  [[maybe_unused]] const auto n = ::write(wake_.get(), &one, sizeof one);
}

void replica_server::process_results() {
  {
    const std::scoped_lock lock{mutex_};
    processing_.swap(results_);
  }
  for (auto& r : processing_) {
    if (r.synced) {
      syncing_ = false;
      synced(*r.synced, r.reply, r.body);
      continue;
    }
    --worker_jobs_;
    if (r.opened && !disks_[r.reply.disk]) {
      disks_[r.reply.disk] = std::move(r.opened);
      any_open_ = true;
    }
    stream_->send(r.reply, std::move(r.body));
  }
  processing_.clear();
}

}  // namespace blixard::disks
