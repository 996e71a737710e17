// Writes and loads snapshots. Any thread can write one from a consistent view. Loading verifies the
// whole snapshot before it replaces the state. README.md describes the format.
#include <google/protobuf/io/coded_stream.h>

#include <string>
#include <type_traits>
#include <utility>

#include "messages/domain/saved_state.hpp"
#include "messages/proto.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// The whole state at one index, shared with the machine.
struct snapshot_view::parts {
  log_index applied;
  blixard::term applied_term;
  std::uint64_t next_vm_id = 0;
  hash128 digest;
  hash128 secrets_sum;  // the share of secret_tables in `digest`
  copies_of<all_tables>::type tables;
};

namespace {

constexpr std::uint32_t format_version = 1;
constexpr std::size_t chunk_bytes = 64 * 1024;
constexpr std::size_t record_max_bytes = limits::frame_max_bytes;  // far above any real record

template <class Copy, class Tables>
constexpr bool is_copy_of_any = false;
template <class Copy, class... Tables>
constexpr bool is_copy_of_any<Copy, std::tuple<Tables...>> =
    (std::is_same_v<Copy, typename Tables::copy> || ...);

void conf_to_proto(const conf_state& c, pb::ConfState& out) {
  for (const node_id n : c.voters) out.add_voters(n.value());
  for (const node_id n : c.outgoing) out.add_outgoing(n.value());
  for (const node_id n : c.learners) out.add_learners(n.value());
  for (const node_id n : c.learners_next) out.add_learners_next(n.value());
  out.set_auto_leave(c.auto_leave);
  for (const node_id n : c.witnesses) out.add_witnesses(n.value());
}

conf_state conf_from_proto(const pb::ConfState& c) {
  conf_state out;
  for (const auto n : c.voters()) out.voters.emplace_back(n);
  for (const auto n : c.outgoing()) out.outgoing.emplace_back(n);
  for (const auto n : c.learners()) out.learners.emplace_back(n);
  for (const auto n : c.learners_next()) out.learners_next.emplace_back(n);
  out.auto_leave = c.auto_leave();
  for (const auto n : c.witnesses()) out.witnesses.emplace_back(n);
  return out;
}

const fleet_copy& fleet_of(const snapshot_view::parts& p) { return std::get<fleet_copy>(p.tables); }

pb::SnapshotRecord header_of(const snapshot_view::parts& p, const snapshot_context& context) {
  pb::SnapshotRecord out;
  auto& h = *out.mutable_header();
  h.set_format(format_version);
  h.set_applied(p.applied.value());
  h.set_applied_term(p.applied_term.value());
  auto digest = p.digest;
  if (context.is_backup) digest -= p.secrets_sum;
  h.set_digest(to_hex(digest));
  h.set_next_vm_id(p.next_vm_id);
  h.set_round_robin(fleet_of(p).inventory.round_robin.value());
  h.set_cluster_id(context.cluster.value());
  conf_to_proto(context.conf, *h.mutable_conf());
  h.set_inventory_version(fleet_of(p).inventory.version.value());
  h.set_summary_version(fleet_of(p).inventory.summary_version.value());
  h.set_level(fleet_of(p).inventory.level);
  if (!context.is_backup) return out;
  std::get<notifier_table::copy>(p.tables).items.for_each([&h](const notifier_table::item& i) {
    h.add_omitted(std::string{omitted_notifier_prefix} + i.message->name());
  });
  if (!std::get<sso_table::copy>(p.tables).items.empty()) h.add_omitted(std::string{omitted_sso});
  return out;
}

tl::unexpected<error> damaged(std::string_view what) {
  return tl::unexpected(
      make_error(errc::internal, "the snapshot is damaged: " + std::string{what}));
}

}  // namespace

bool record_writer::add(const pb::SnapshotRecord& record) {
  if (stopped_) return false;
  const std::size_t size = record.ByteSizeLong();
  std::uint8_t
      prefix[google::protobuf::io::CodedOutputStream::StaticVarintSize32<UINT32_MAX>::value];
  const auto* end = google::protobuf::io::CodedOutputStream::WriteVarint32ToArray(
      static_cast<std::uint32_t>(size), prefix);
  chunk_.append(reinterpret_cast<const char*>(prefix), static_cast<std::size_t>(end - prefix));
  const auto at = chunk_.size();
  chunk_.resize(at + size);
  auto* const to = reinterpret_cast<std::uint8_t*>(chunk_.data()) + at;
  CHECK(record.SerializeWithCachedSizesToArray(to) == to + size);
  return chunk_.size() < chunk_bytes || flush();
}

bool record_writer::flush() {
  if (!stopped_ && !chunk_.empty()) stopped_ = !sink_(std::as_bytes(std::span{chunk_}));
  chunk_.clear();
  return !stopped_;
}

log_index snapshot_view::index() const noexcept { return parts_->applied; }
blixard::term snapshot_view::term() const noexcept { return parts_->applied_term; }

bool snapshot_view::write(const snapshot_context& context, const byte_sink& sink) const {
  record_writer out{sink};
  out.add(header_of(*parts_, context));
  const auto add = [&]<class Copy>(const Copy& table) {
    constexpr bool is_secret = is_copy_of_any<Copy, secret_tables>;
    if (!context.is_backup || !is_secret) table.write(out);
  };
  std::apply([&](const auto&... table) { (add(table), ...); }, parts_->tables);
  return out.flush();
}

void snapshot_view::dispose(const std::function<void()>& between) {
  const auto last = std::exchange(parts_, nullptr);
  if (!last || last.use_count() != 1) return;
  std::apply([&](auto&... table) { (table.dispose(between), ...); }, last->tables);
}

slice snapshot_view::encode(const snapshot_context& context) const {
  std::string all;
  write(context, [&](std::span<const std::byte> chunk) {
    all.append(reinterpret_cast<const char*>(chunk.data()), chunk.size());
    return true;
  });
  return slice::copy_of(all);
}

snapshot_view machine::tables::view() const {
  auto p = std::make_shared<snapshot_view::parts>();
  const bool repeats = injected(bug::applied_twice) && applied > log_index{1};
  p->applied = repeats ? applied.prev() : applied;
  p->applied_term = applied_term;
  p->next_vm_id = next_vm_id;
  p->digest = digest();
  const auto add_secrets = [&]<class Table>(const Table& table) {
    if (is_copy_of_any<typename Table::copy, secret_tables>) p->secrets_sum += table.sum();
  };
  std::apply([&](const auto&... table) { (add_secrets(table), ...); }, all);
  p->tables = std::apply([](const auto&... table) { return std::tuple{table.frozen()...}; }, all);
  if (injected(bug::sessions_lost)) {
    p->digest -= sessions.sum();
    std::get<session_copy>(p->tables) = {};
  }
  return snapshot_view{std::move(p)};
}

// ---------------------------------------------------------------- load

namespace {

/// Reads length-delimited records off a byte string.
class record_reader {
 public:
  explicit record_reader(std::span<const std::byte> bytes) noexcept : rest_(bytes) {}

  [[nodiscard]] bool at_end() const noexcept { return rest_.empty(); }
  bool next(pb::SnapshotRecord& out) {
    std::uint64_t size = 0;
    std::size_t used = 0;
    for (unsigned shift = 0;; shift += 7) {
      if (used == rest_.size() || shift > 28) return false;
      const auto b = static_cast<std::uint8_t>(rest_[used++]);
      size |= static_cast<std::uint64_t>(b & 0x7F) << shift;
      if (b < 0x80) break;
    }
    rest_ = rest_.subspan(used);
    if (size > rest_.size() || size > record_max_bytes) return false;
    if (!out.ParseFromArray(rest_.data(), static_cast<int>(size))) return false;
    rest_ = rest_.subspan(size);
    return true;
  }

 private:
  std::span<const std::byte> rest_;
};

/// Restores one record. Returns false if no table accepts it, or if it contradicts earlier records.
template <class Tables>
bool restore(const pb::SnapshotRecord& record, Tables& into) {
  if (record.has_vm() && record.vm().id() >= into.next_vm_id) return false;
  const auto taken = [&](auto&... table) {
    auto by = restored::other_table;
    (void)((by = table.restore(record), by != restored::other_table) || ...);
    return by;
  };
  return std::apply(taken, into.all) == restored::yes;
}

}  // namespace

tl::expected<snapshot_context, error> machine::load(std::span<const std::byte> bytes) {
  record_reader in{bytes};
  pb::SnapshotRecord record;
  if (!in.next(record) || !record.has_header()) return damaged("it does not start with a header");
  const pb::SnapshotRecord::Header header = record.header();
  if (header.format() != format_version)
    return tl::unexpected(make_error(errc::unsupported,
                                     "the snapshot has format " + std::to_string(header.format()) +
                                         ", this version reads " + std::to_string(format_version)));
  if (header.level() > limits::level)
    return tl::unexpected(make_error(errc::unsupported, too_new(header.level())));
  auto fresh = std::make_unique<tables>();
  fresh->applied = log_index{header.applied()};
  fresh->applied_term = blixard::term{header.applied_term()};
  fresh->next_vm_id = header.next_vm_id();
  fresh->vms_and_nodes.restore_level(header.level());
  while (!in.at_end()) {
    if (!in.next(record)) return damaged("a record cannot be read");
    if (!restore(record, *fresh)) return damaged("two records contradict each other");
  }
  fresh->vms_and_nodes.restore_versions(log_index{header.inventory_version()},
                                        log_index{header.summary_version()},
                                        node_id{header.round_robin()});
  if (to_hex(fresh->digest()) != header.digest()) return damaged("its digest does not match");
  t_ = std::move(fresh);
  return snapshot_context{.cluster = cluster_id{header.cluster_id()},
                          .conf = conf_from_proto(header.conf()),
                          .omitted = {header.omitted().begin(), header.omitted().end()}};
}

}  // namespace blixard::state
