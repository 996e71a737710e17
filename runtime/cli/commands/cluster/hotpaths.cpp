#include "runtime/cli/commands/cluster/hotpaths.hpp"

#include <array>
#include <charconv>
#include <cmath>

#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"

namespace blixard::cli {
namespace {

using metric_list = std::span<const std::string_view>;
using name = std::string_view;

constexpr std::array received_bytes = {name{"blixard_router_received_bytes_total"}};
constexpr std::array moved = {name{"blixard_router_received_total"},
                              name{"blixard_router_sent_total"}};
constexpr std::array blocks = {name{"blixard_pool_block_allocations_total"}};
constexpr std::array copied_in = {name{"blixard_net_copied_in_bytes_total"}};
constexpr std::array misses = {name{"blixard_pool_misses_total"}};
constexpr std::array gets = {name{"blixard_pool_gets_total"}};
constexpr std::array dropped = {name{"blixard_router_dropped_total"}};

constexpr std::array written = {name{"blixard_wal_records_total"}};
constexpr std::array commands = {name{"blixard_raft_proposals_total{outcome=\"applied\"}"}};
constexpr std::array syncs = {name{"blixard_wal_syncs_total"}};
constexpr std::array sync_waits = {name{"blixard_wal_sync_waits_total"}};
constexpr std::array rounds = {name{"blixard_raft_read_rounds_total"}};
constexpr std::array index_reads = {name{"blixard_raft_reads_total{kind=\"read_index\"}"}};

constexpr std::array sync_seconds = {name{"blixard_wal_fsync_duration_seconds_sum"}};
constexpr std::array sync_count = {name{"blixard_wal_fsync_duration_seconds_count"}};
constexpr std::array commit_seconds = {name{"blixard_raft_commit_duration_seconds_sum"}};
constexpr std::array commit_count = {name{"blixard_raft_commit_duration_seconds_count"}};
constexpr std::array apply_seconds = {name{"blixard_state_apply_duration_seconds_sum"}};
constexpr std::array apply_count = {name{"blixard_state_apply_duration_seconds_count"}};

constexpr std::array counting = {name{"blixard_metrics_counting_threads"}};
constexpr std::array page_writes = {name{"blixard_status_writes_total"}};
constexpr std::array page_rereads = {name{"blixard_status_rereads_total"}};

constexpr std::array placement_hits = {name{"blixard_cache_hits_total{cache=\"placement\"}"}};
constexpr std::array placement_lookups = {name{"blixard_cache_hits_total{cache=\"placement\"}"},
                                          name{"blixard_cache_misses_total{cache=\"placement\"}"}};
constexpr std::array summary_hits = {name{"blixard_cache_hits_total{cache=\"summary\"}"}};
constexpr std::array summary_lookups = {name{"blixard_cache_hits_total{cache=\"summary\"}"},
                                        name{"blixard_cache_misses_total{cache=\"summary\"}"}};
constexpr std::array peer_hits = {name{"blixard_cache_hits_total{cache=\"peer\"}"}};
constexpr std::array peer_lookups = {name{"blixard_cache_hits_total{cache=\"peer\"}"},
                                     name{"blixard_cache_misses_total{cache=\"peer\"}"}};

constexpr std::string_view latency_area = "latency";  // its values are seconds
constexpr std::array measured_paths = {
    hotpath_row{"metrics", "threads that count without a lock", counting, {}, "below 32"},
    hotpath_row{"state", "reads of it made again per write", page_rereads, page_writes, "near 0",
                "repeated reads of the status page per write"},
    hotpath_row{"routing", "heap allocations per frame", blocks, moved, "near 0 under load"},
    hotpath_row{"routing", "bytes copied per byte received", copied_in, received_bytes,
                "near 0 with small values"},
    hotpath_row{"routing", "buffer pool misses per buffer", misses, gets, "near 0"},
    hotpath_row{"routing", "frames dropped", dropped, {}, "0 unless a connection was lost"},
    hotpath_row{"raft", "commands per sync, as the leader", commands, syncs,
                "above 1 with many writers"},
    hotpath_row{"raft", "entries per sync", written, syncs, "near 1 or above; puts share one"},
    hotpath_row{"raft", "syncs waited for per entry", sync_waits, written, "at most 1.5"},
    hotpath_row{"raft", "reads per quorum round", index_reads, rounds, "above 1 with many readers"},
    hotpath_row{"caches", "placement: hit rate", placement_hits, placement_lookups,
                "near 1 after many equal creates"},
    hotpath_row{"caches", "summary: hit rate", summary_hits, summary_lookups,
                "near 1 if the status is polled"},
    hotpath_row{"caches", "peer: hit rate", peer_hits, peer_lookups, "near 1"},
    hotpath_row{latency_area, "mean time of a sync of this node's log", sync_seconds, sync_count,
                "below 25ms"},
    hotpath_row{latency_area, "mean time to commit on a majority, while leading", commit_seconds,
                commit_count, "up to 3 syncs and a round trip",
                "mean time to commit, as the leader"},
    hotpath_row{latency_area, "mean time to apply a batch", apply_seconds, apply_count,
                "below 10ms"},
};

double sum_of(const samples& values, metric_list which) {
  double total = 0;
  for (const auto n : which) {
    for (auto it = values.lower_bound(n); it != values.end(); ++it) {
      const std::string_view series = it->first;
      if (!series.starts_with(n)) break;
      if (series.size() == n.size() || series[n.size()] == '{') total += it->second;
    }
  }
  return total;
}

std::string number(double value) {
  std::array<char, 32> text{};
  const bool whole = std::floor(value) == value && std::abs(value) < 1e15;
  const auto end =
      std::to_chars(text.begin(), text.end(), value,
                    whole ? std::chars_format::fixed : std::chars_format::general, whole ? 0 : 4);
  return {text.data(), end.ptr};
}

}  // namespace

std::span<const hotpath_row> hotpath_rows() { return measured_paths; }

std::vector<hotpath_stat> hotpath_stats(const samples& values) {
  std::vector<hotpath_stat> out;
  for (const auto& row : measured_paths) {
    const auto numerator = sum_of(values, row.numerator);
    if (row.denominator.empty()) {
      out.push_back({&row, numerator});
      continue;
    }
    const auto denominator = sum_of(values, row.denominator);
    out.push_back({&row, denominator == 0 ? std::nullopt : std::optional{numerator / denominator}});
  }
  return out;
}

std::string hotpaths_text(const samples& values) {
  text_table table({"AREA", "WHAT", ">SINCE START", "A GOOD VALUE IS"});
  for (const auto& f : hotpath_stats(values))
    table.add({std::string(f.row->area),
               std::string(f.row->label.empty() ? f.row->what : f.row->label),
               !f.value ? "-"
               : f.row->area == latency_area
                   ? format_duration_ns(static_cast<std::uint64_t>(*f.value * 1e9))
                   : number(*f.value),
               std::string(f.row->good)});
  return table.str();
}

void read_sample(std::string_view line, samples& into) {
  if (line.empty() || line.front() == '#') return;
  const auto blank = line.rfind(' ');
  if (blank == std::string_view::npos) return;
  double value = 0;
  const auto* end = line.data() + line.size();
  const auto read = std::from_chars(line.data() + blank + 1, end, value);
  if (read.ec != std::errc{} || read.ptr != end) return;
  into.insert_or_assign(std::string(line.substr(0, blank)), value);
}

}  // namespace blixard::cli
