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

constexpr std::array received = {name{"blixard_router_received_total"}};
constexpr std::array received_bytes = {name{"blixard_router_received_bytes_total"}};
constexpr std::array sent = {name{"blixard_router_sent_total"}};
constexpr std::array sent_bytes = {name{"blixard_router_sent_bytes_total"}};
constexpr std::array moved = {name{"blixard_router_received_total"},
                              name{"blixard_router_sent_total"}};
constexpr std::array forwarded = {name{"blixard_router_forwarded_total"}};
constexpr std::array blocks = {name{"blixard_pool_block_allocations_total"}};
constexpr std::array copied_in = {name{"blixard_net_copied_in_bytes_total"}};
constexpr std::array staged = {name{"blixard_net_staged_bytes_total"}};
constexpr std::array reads = {name{"blixard_net_read_calls_total"}};
constexpr std::array writes = {name{"blixard_net_write_calls_total"}};
constexpr std::array misses = {name{"blixard_pool_misses_total"}};
constexpr std::array gets = {name{"blixard_pool_gets_total"}};
constexpr std::array superseded = {name{"blixard_router_superseded_total"}};
constexpr std::array dropped = {name{"blixard_router_dropped_total"}};
constexpr std::array packed = {name{"blixard_net_packed_frames_total"}};
constexpr std::array saved = {name{"blixard_net_packed_saved_bytes_total"}};
constexpr std::array unpacked = {name{"blixard_net_unpacked_frames_total"}};

constexpr std::array assembled = {name{"blixard_raft_entries_encoded_total"}};
constexpr std::array encodes = {name{"blixard_raft_command_encodes_total"}};
constexpr std::array applied = {name{"blixard_state_applied_entries_total"}};
constexpr std::array compactions = {name{"blixard_raft_payload_copies_total"}};
constexpr std::array written = {name{"blixard_wal_records_total"}};
constexpr std::array syncs = {name{"blixard_wal_syncs_total"}};
constexpr std::array sync_waits = {name{"blixard_wal_sync_waits_total"}};
constexpr std::array waits = {name{"blixard_raft_persist_waits_total"}};
constexpr std::array rounds = {name{"blixard_raft_read_rounds_total"}};
constexpr std::array index_reads = {name{"blixard_raft_reads_total{kind=\"read_index\"}"}};

constexpr std::array sync_seconds = {name{"blixard_wal_fsync_duration_seconds_sum"}};
constexpr std::array sync_count = {name{"blixard_wal_fsync_duration_seconds_count"}};
constexpr std::array commit_seconds = {name{"blixard_raft_commit_duration_seconds_sum"}};
constexpr std::array commit_count = {name{"blixard_raft_commit_duration_seconds_count"}};
constexpr std::array apply_seconds = {name{"blixard_state_apply_duration_seconds_sum"}};
constexpr std::array apply_count = {name{"blixard_state_apply_duration_seconds_count"}};

constexpr std::array handles = {name{"blixard_metrics_handles_total"}};
constexpr std::array counting = {name{"blixard_metrics_counting_threads"}};
constexpr std::array page_writes = {name{"blixard_status_writes_total"}};
constexpr std::array page_rereads = {name{"blixard_status_rereads_total"}};

constexpr std::array placement_hits = {name{"blixard_cache_hits_total{cache=\"placement\"}"}};
constexpr std::array placement_lookups = {name{"blixard_cache_hits_total{cache=\"placement\"}"},
                                          name{"blixard_cache_misses_total{cache=\"placement\"}"}};
constexpr std::array placement_renewals = {
    name{"blixard_cache_renewals_total{cache=\"placement\"}"}};
constexpr std::array summary_hits = {name{"blixard_cache_hits_total{cache=\"summary\"}"}};
constexpr std::array summary_lookups = {name{"blixard_cache_hits_total{cache=\"summary\"}"},
                                        name{"blixard_cache_misses_total{cache=\"summary\"}"}};
constexpr std::array peer_hits = {name{"blixard_cache_hits_total{cache=\"peer\"}"}};
constexpr std::array peer_lookups = {name{"blixard_cache_hits_total{cache=\"peer\"}"},
                                     name{"blixard_cache_misses_total{cache=\"peer\"}"}};
constexpr std::array lookups = {name{"blixard_cache_hits_total"},
                                name{"blixard_cache_misses_total"}};
constexpr std::array cache_waits = {name{"blixard_cache_waits_total"}};
constexpr std::array evicted = {name{"blixard_cache_evictions_total"}};
constexpr std::array cache_invalidations = {name{"blixard_cache_invalidations_total"}};

constexpr std::string_view latency_area = "latency";  // its values are seconds
constexpr std::array measured_paths = {
    hotpath_row{
        "metrics", "handles resolved (events add none)", handles, {}, "metric handles resolved"},
    hotpath_row{"metrics", "threads that count without a lock", counting, {}},
    hotpath_row{"state", "writes of the status page", page_writes, {}},
    hotpath_row{"state", "reads of it made again per write", page_rereads, page_writes,
                "status page read retries per write"},
    hotpath_row{"routing", "frames received", received, {}},
    hotpath_row{"routing", "frames sent", sent, {}},
    hotpath_row{"routing", "frames forwarded by header alone", forwarded, {}},
    hotpath_row{"routing", "heap allocations per frame", blocks, moved},
    hotpath_row{"routing", "bytes copied per byte received", copied_in, received_bytes},
    hotpath_row{"routing", "bytes staged per byte sent", staged, sent_bytes},
    hotpath_row{"routing", "frames per read call", received, reads},
    hotpath_row{"routing", "frames per write call", sent, writes},
    hotpath_row{"routing", "buffer pool misses per buffer", misses, gets},
    hotpath_row{"routing", "frames superseded", superseded, {}},
    hotpath_row{"routing", "frames dropped", dropped, {}},
    hotpath_row{"routing", "frames sent compressed", packed, {}},
    hotpath_row{"routing", "frames received compressed", unpacked, {}},
    hotpath_row{
        "routing", "bytes not sent because of that", saved, {}, "bytes saved by compression"},
    hotpath_row{"raft", "entries applied", applied, {}},
    hotpath_row{"raft", "encodes here per entry (a client's: 0)", encodes, applied,
                "encodings per entry (0 for client commands)"},
    hotpath_row{"raft", "entries put into appends per entry (1 for any number of followers)",
                assembled, written, "times each entry is serialised for followers (ideally 1)"},
    hotpath_row{"raft", "payloads moved out of sparse reads per entry", compactions, written,
                "payloads copied out of receive buffers per entry"},
    hotpath_row{"raft", "entries per sync", written, syncs},
    hotpath_row{"raft", "syncs waited for per entry", sync_waits, written},
    hotpath_row{"raft", "outputs held for the disk", waits, {}, "outputs that waited for the disk"},
    hotpath_row{"raft", "reads per quorum round", index_reads, rounds},
    hotpath_row{"caches", "lookups", lookups, {}},
    hotpath_row{"caches", "placement: hit rate", placement_hits, placement_lookups},
    hotpath_row{"caches", "placement: hits by what had changed", placement_renewals, placement_hits,
                "placement: share of hits updated incrementally"},
    hotpath_row{"caches", "summary: hit rate", summary_hits, summary_lookups},
    hotpath_row{"caches", "peer: hit rate", peer_hits, peer_lookups},
    hotpath_row{"caches",
                "waited for a computation under way",
                cache_waits,
                {},
                "lookups that waited for a running computation"},
    hotpath_row{"caches", "evictions", evicted, {}},
    hotpath_row{"caches", "invalidations", cache_invalidations, {}},
    hotpath_row{latency_area, "mean time of a sync of this node's log", sync_seconds, sync_count},
    hotpath_row{latency_area, "mean time to commit on a majority, while leading", commit_seconds,
                commit_count},
    hotpath_row{latency_area, "mean time to apply a batch", apply_seconds, apply_count},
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
  text_table table({"AREA", "WHAT", ">SINCE START"});
  for (const auto& f : hotpath_stats(values))
    table.add({std::string(f.row->area),
               std::string(f.row->label.empty() ? f.row->what : f.row->label),
               !f.value ? "-"
               : f.row->area == latency_area
                   ? format_duration_ns(static_cast<std::uint64_t>(*f.value * 1e9))
                   : number(*f.value)});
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
