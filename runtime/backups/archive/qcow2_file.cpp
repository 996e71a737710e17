#include "runtime/backups/archive/qcow2_file.hpp"

#include <algorithm>
#include <utility>

#include "messages/check.hpp"
#include "runtime/formats/qcow2.hpp"

namespace blixard::archive {
namespace {

using formats::append_big_endian;

constexpr std::uint64_t cluster = qcow2_file::cluster_bytes;
constexpr std::uint64_t entries = cluster / 8;  // per table cluster
constexpr std::uint64_t counts = cluster / 2;   // 16-bit refcounts per refcount block
constexpr std::size_t header_bytes = 104;
constexpr std::uint64_t our_extension = 0x426c6978;             // "Blix"
constexpr std::uint64_t copied_flag = std::uint64_t{1} << 63U;  // QCOW_OFLAG_COPIED: refcount is 1

std::uint64_t divide_up(std::uint64_t n, std::uint64_t size) { return (n + size - 1) / size; }

bool is_zero(std::string_view bytes) {
  return std::ranges::all_of(bytes, [](char c) { return c == '\0'; });
}

std::uint64_t l1_entries(std::uint64_t disk_bytes) {
  return divide_up(divide_up(disk_bytes, cluster), entries);
}

struct header_info {
  std::uint64_t disk_bytes = 0;
  std::uint64_t id = 0;
  std::uint64_t l1_at = 0;      // cluster of the L1 table
  std::uint64_t counts_at = 0;  // cluster of the refcount table
  std::uint64_t counts_clusters = 0;
};

std::string header_of(const header_info& at) {
  std::string header{formats::qcow2_magic};
  constexpr unsigned cluster_bits = 16;
  append_big_endian(header, 3, 4);  // version
  append_big_endian(header, 0, 8);  // no backing file
  append_big_endian(header, 0, 4);
  append_big_endian(header, cluster_bits, 4);
  append_big_endian(header, at.disk_bytes, 8);
  append_big_endian(header, 0, 4);  // not encrypted
  append_big_endian(header, l1_entries(at.disk_bytes), 4);
  append_big_endian(header, at.l1_at * cluster, 8);
  append_big_endian(header, at.counts_at * cluster, 8);
  append_big_endian(header, at.counts_clusters, 4);
  append_big_endian(header, 0, 4);  // no internal snapshots
  append_big_endian(header, 0, 8);
  append_big_endian(header, 0, 8);  // no features
  append_big_endian(header, 0, 8);
  append_big_endian(header, 0, 8);
  append_big_endian(header, 4, 4);  // refcount_order: 16-bit refcounts
  append_big_endian(header, header_bytes, 4);
  append_big_endian(header, our_extension, 4);
  append_big_endian(header, sizeof at.id, 4);
  append_big_endian(header, at.id, sizeof at.id);
  header.resize(cluster);  // zeroes terminate the extensions
  return header;
}

/// Computes the size of the refcount structures. Every cluster has refcount 1, including the
/// clusters of these structures.
struct refcounts {
  explicit refcounts(std::uint64_t other_clusters) {
    for (std::uint64_t before = UINT64_MAX; before != blocks;) {
      before = blocks;
      table_clusters = std::max<std::uint64_t>(1, divide_up(blocks, entries));
      all = other_clusters + blocks + table_clusters;
      blocks = divide_up(all, counts);
    }
  }
  std::uint64_t blocks = 0;
  std::uint64_t table_clusters = 0;
  std::uint64_t all = 0;  // total clusters in the file
};

std::string refcount_block(std::uint64_t block, std::uint64_t all) {
  std::string bytes;
  for (std::uint64_t i = 0; i < counts; ++i)
    append_big_endian(bytes, block * counts + i < all ? 1 : 0, 2);
  return bytes;
}

/// Builds cluster `n` of a table. Calls entry_of(index) for each entry, in ascending order.
template <class Entry>
std::string table_cluster(std::uint64_t n, const Entry& entry_of) {
  std::string bytes;
  for (std::uint64_t i = 0; i < entries; ++i)
    append_big_endian(bytes, entry_of(n * entries + i), 8);
  return bytes;
}

}  // namespace

qcow2_file::done qcow2_file::write(std::uint64_t at, std::string_view bytes) {
  return file_.write(at * cluster, bytes);
}

qcow2_file::done qcow2_file::put(std::uint64_t offset, std::string_view data) {
  CHECK_EQ(offset % cluster, std::uint64_t{0});
  for (; !data.empty(); offset += cluster) {
    const auto block = data.substr(0, cluster);
    data.remove_prefix(block.size());
    if (is_zero(block)) continue;
    auto& table = tables_[offset / cluster / entries];
    table.resize(entries);
    table[offset / cluster % entries] = next_ * cluster | copied_flag;
    if (auto written = write(next_++, block); !written) return written;
  }
  return {};
}

qcow2_file::done qcow2_file::write_table(const std::vector<std::uint64_t>& values,
                                         std::uint64_t& at) {
  std::string bytes;
  for (const auto value : values) append_big_endian(bytes, value, 8);
  bytes.resize(divide_up(std::max<std::size_t>(bytes.size(), 1), cluster) * cluster);
  at = next_;
  next_ += bytes.size() / cluster;
  return write(at, bytes);
}

qcow2_file::done qcow2_file::write_refcounts(std::uint64_t& table, std::uint64_t& table_clusters) {
  const refcounts needed(next_);
  table_clusters = needed.table_clusters;
  std::vector<std::uint64_t> where;
  for (std::uint64_t block = 0; block < needed.blocks; ++block) {
    where.push_back(next_ * cluster);
    if (auto written = write(next_++, refcount_block(block, needed.all)); !written) return written;
  }
  auto written = write_table(where, table);
  CHECK_EQ(next_, needed.all);
  return written;
}

qcow2_file::done qcow2_file::end(std::uint64_t disk_bytes) {
  std::vector<std::uint64_t> first(l1_entries(disk_bytes));
  for (const auto& [place, table] : tables_) {
    std::uint64_t at = 0;
    if (auto written = write_table(table, at); !written) return written;
    first[place] = at * cluster | copied_flag;
  }
  std::uint64_t l1_at = 0;
  std::uint64_t counts_at = 0;
  std::uint64_t counts_clusters = 0;
  if (auto written = write_table(first, l1_at); !written) return written;
  if (auto written = write_refcounts(counts_at, counts_clusters); !written) return written;
  const auto header = header_of({.disk_bytes = disk_bytes,
                                 .id = id_,
                                 .l1_at = l1_at,
                                 .counts_at = counts_at,
                                 .counts_clusters = counts_clusters});
  if (auto written = write(0, header); !written) return written;
  return file_.end();
}

// ---------------------------------------------------------------- sequential layout

void qcow2_layout::add_data(std::uint64_t begin, std::uint64_t end) {
  append_run({begin / cluster, divide_up(std::min(end, disk_bytes_), cluster)});
  while (runs_.size() > runs_max) {
    gap_max_ = 2 * gap_max_ + 1;
    for (const auto& one : std::exchange(runs_, {})) append_run(one);
  }
}

void qcow2_layout::append_run(run next) {
  if (next.begin >= next.end) return;
  if (runs_.empty() || next.begin > runs_.back().end + gap_max_) return runs_.push_back(next);
  runs_.back().end = std::max(runs_.back().end, next.end);
}

void qcow2_layout::close() {
  std::uint64_t data = 0;
  for (const auto& one : runs_) {
    data += one.end - one.begin;
    for (auto table = one.begin / entries; table * entries < one.end; ++table)
      if (tables_.empty() || tables_.back() != table) tables_.push_back(table);
  }
  const auto l1_clusters = std::max<std::uint64_t>(1, divide_up(l1_entries(disk_bytes_), entries));
  const refcounts needed(1 + l1_clusters + tables_.size() + data);
  refcount_table_at_ = 1 + l1_clusters;
  blocks_at_ = refcount_table_at_ + needed.table_clusters;
  tables_at_ = blocks_at_ + needed.blocks;
  data_at_ = tables_at_ + tables_.size();
  next_data_cluster_ = data_at_;
  total_clusters_ = needed.all;
}

std::string qcow2_layout::next_metadata_cluster() {
  if (next_ == data_at_) return {};
  const auto at = next_++;
  if (at == 0)
    return header_of({disk_bytes_, id_, 1, refcount_table_at_, blocks_at_ - refcount_table_at_});
  if (at < refcount_table_at_)
    return table_cluster(at - 1, [this](std::uint64_t place) -> std::uint64_t {
      const auto found = std::ranges::lower_bound(tables_, place);
      if (found == tables_.end() || *found != place) return 0;
      return (tables_at_ + static_cast<std::uint64_t>(found - tables_.begin())) * cluster |
             copied_flag;
    });
  if (at < blocks_at_)
    return table_cluster(at - refcount_table_at_, [this](std::uint64_t block) {
      return blocks_at_ + block < tables_at_ ? (blocks_at_ + block) * cluster : 0;
    });
  if (at < tables_at_) return refcount_block(at - blocks_at_, total_clusters_);
  return table_cluster(tables_[at - tables_at_], [this](std::uint64_t place) {
    while (run_ < runs_.size() && runs_[run_].end <= place) ++run_;
    return run_ < runs_.size() && runs_[run_].begin <= place
               ? next_data_cluster_++ * cluster | copied_flag
               : 0;
  });
}

std::optional<qcow2_head> qcow2_head_of(std::string_view first) {
  const auto header = formats::parse_qcow2_header(formats::in_memory(first));
  if (!header || first.size() < header_bytes) return std::nullopt;
  qcow2_head out{.disk_bytes = header->disk_bytes};
  const auto ours = header->extensions.find(our_extension);
  if (header->version >= 3 && ours != header->extensions.end() &&
      ours->second.size() == sizeof out.id)
    out.id = formats::big(ours->second, 0, sizeof out.id);
  return out;
}

}  // namespace blixard::archive
