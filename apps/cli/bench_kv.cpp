// `blixard bench kv`: measures the throughput and latency of a cluster's key-value store.
#include <unistd.h>

#include <algorithm>
#include <cmath>
#include <cstdio>
#include <nlohmann/json.hpp>

#include "apps/cli/commands.hpp"
#include "apps/cli/credentials.hpp"
#include "apps/cli/load.hpp"
#include "messages/limits.hpp"
#include "runtime/base/config/flags.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/commands.hpp"

namespace blixard::apps {
namespace {

constexpr const char* bench_usage =
    "usage: blixard bench kv [--connect HOST:PORT[,...]] [--clients N] [--value-bytes B]\n"
    "                        [--keys N] [--reads 0..1] [--stale] [--seconds S] [--rate R]\n"
    "                        [--fill] [-o table|json]\n"
    "\n"
    "  --connect HOST:PORT[,...]  nodes to spread the connections over\n"
    "  --clients N                concurrent clients, each with one outstanding request [64]\n"
    "  --connections N            connections shared by the clients [one per node, and at\n"
    "                             least one per 200 clients]\n"
    "  --value-bytes B            size of each value, or a range such as 16-1K from which\n"
    "                             each put draws a size [256]\n"
    "  --keys N                   number of keys, named bench/0 and up [10000]\n"
    "  --fill                     put each key once and then stop, at the latest after --seconds\n"
    "  --reads SHARE              fraction of operations that are reads, from 0 to 1 [0]\n"
    "  --stale                    read from the connected node's state instead of the leader's\n"
    "  --seconds S                duration of the benchmark [10]\n"
    "  --rate R                   start R operations per second (open loop); latency counts\n"
    "                             from each operation's scheduled start\n"
    "  --timeout S                timeout of each operation [5]\n"
    "  --seed N                   random seed for choosing keys, sizes and operations [1]\n"
    "  -o table|json              output format [table]\n";

struct bench_flags {
  std::optional<std::string> connect;
  tls_flags tls;
  std::string clients = "64";
  std::string connections;
  std::string value_bytes = "256";
  std::string keys = "10000";
  std::string reads = "0";
  std::string seconds = "10";
  std::string rate;
  std::string timeout = "5";
  std::string seed = "1";
  std::string output = "table";
  bool fill = false;
  bool stale = false;
  bool help = false;
};

/// Stores parsed flag values, and keeps the first error.
class flag_reader {
 public:
  template <class To, class From>
  void read(const char* flag, To& to, tl::expected<From, error> from, From min) {
    if (failed_) return;
    if (!from || *from < min) {
      failed_ = true;
      message = std::string(flag) + ": " + (from ? "too small" : from.error().message);
      return;
    }
    to = static_cast<To>(*from);
  }
  [[nodiscard]] bool failed() const { return failed_; }
  std::string message;

 private:
  bool failed_ = false;
};

tl::expected<load_options, std::string> options_of(const bench_flags& f,
                                                   const client::options& connection) {
  load_options o;
  flag_reader in;
  const std::uint64_t one = 1;
  in.read("--clients", o.clients, parse_unsigned(f.clients, 100'000), one);
  if (!f.connections.empty())
    in.read("--connections", o.connections, parse_unsigned(f.connections, 1000), one);
  const auto dash = f.value_bytes.find('-', 1);
  const auto smallest = f.value_bytes.substr(0, dash);
  const auto largest = dash == std::string::npos ? smallest : f.value_bytes.substr(dash + 1);
  in.read("--value-bytes", o.value_bytes_min, parse_size(smallest), std::uint64_t{0});
  in.read("--value-bytes", o.value_bytes_max, parse_size(largest), std::uint64_t{0});
  in.read("--keys", o.keys, parse_unsigned(f.keys, 10'000'000), one);
  in.read("--reads", o.reads, parse_fraction(f.reads, {0, 1}), 0.0);
  in.read("--seconds", o.duration_ms, parse_duration_ms(f.seconds), one);
  if (!f.rate.empty()) in.read("--rate", o.rate, parse_fraction(f.rate, {0.001, 1e9}), 0.0);
  in.read("--timeout", o.timeout_ms, parse_duration_ms(f.timeout), one);
  in.read("--seed", o.seed, parse_unsigned(f.seed), std::uint64_t{0});
  if (in.failed()) return tl::unexpected(in.message);
  o.stale = f.stale;
  o.fill = f.fill;
  if (o.fill && (o.reads > 0 || o.rate > 0))
    return tl::unexpected(std::string("--fill cannot be combined with --reads or --rate"));
  if (o.value_bytes_min > o.value_bytes_max)
    return tl::unexpected(std::string("--value-bytes: a range starts with its smaller size"));
  if (o.value_bytes_max > limits::value_max_bytes)
    return tl::unexpected(std::string("--value-bytes: values have at most 1 MiB"));
  o.addresses = connection.addresses;
  o.connect_options = connection;
  // A node accepts 256 outstanding requests per connection.
  constexpr std::size_t clients_per_connection = 200;
  if (f.connections.empty())
    o.connections = std::max(o.addresses.size(),
                             (o.clients + clients_per_connection - 1) / clients_per_connection);
  return o;
}

histogram combined_latencies(const load_result& r) {
  histogram out = r.puts;
  out.merge(r.gets);
  return out;
}

double to_microseconds(std::uint64_t ns) {
  return std::round(static_cast<double>(ns) / 100.0) / 10.0;
}

nlohmann::ordered_json latencies_json(const histogram& h) {
  return {{"operations", h.count()},
          {"mean_us", to_microseconds(static_cast<std::uint64_t>(h.mean()))},
          {"p50_us", to_microseconds(h.quantile(0.5))},
          {"p90_us", to_microseconds(h.quantile(0.9))},
          {"p99_us", to_microseconds(h.quantile(0.99))},
          {"p999_us", to_microseconds(h.quantile(0.999))},
          {"max_us", to_microseconds(h.max())}};
}

void print_json(const load_options& o, const load_result& r) {
  nlohmann::ordered_json out;
  out["ops_per_second"] = std::round(static_cast<double>(r.operations()) / r.seconds * 10) / 10;
  out.update(latencies_json(combined_latencies(r)));
  out["errors"] = r.errors;
  out["errors_by_code"] = nlohmann::ordered_json::object();
  for (const auto& [code, n] : r.errors_by_code)
    out["errors_by_code"][std::string(to_string(code))] = n;
  out["unfinished"] = r.unfinished;
  out["late_starts"] = r.late_starts;
  out["longest_gap_ms"] = std::round(static_cast<double>(r.longest_gap_ns) / 1e5) / 10;
  out["seconds"] = r.seconds;
  out["puts"] = latencies_json(r.puts);
  out["gets"] = latencies_json(r.gets);
  out["clients"] = o.clients;
  out["connections"] = o.connections;
  out["value_bytes"] = o.value_bytes_min;
  out["value_bytes_max"] = o.value_bytes_max;
  out["keys"] = o.keys;
  out["reads"] = o.reads;
  out["stale"] = o.stale;
  out["rate"] = o.rate;
  std::printf("%s\n", out.dump().c_str());
}

void print_table(const load_options& o, const load_result& r) {
  auto sizes = std::to_string(o.value_bytes_min);
  if (o.value_bytes_max > o.value_bytes_min) sizes += " to " + std::to_string(o.value_bytes_max);
  std::printf("%zu clients on %zu connections, %s byte values, %zu keys, %.0f %% reads%s%s\n",
              o.clients, o.connections, sizes.c_str(), o.keys, o.reads * 100,
              o.stale ? " (stale)" : "", o.rate > 0 ? ", open loop" : "");
  std::printf("%.0f operations per second (%llu in %.1f s), %llu errors\n",
              static_cast<double>(r.operations()) / r.seconds,
              static_cast<unsigned long long>(r.operations()), r.seconds,
              static_cast<unsigned long long>(r.errors));
  text_table table({"", ">OPS", ">P50", ">P90", ">P99", ">P99.9", ">MAX"});
  const auto add = [&table](const char* name, const histogram& h) {
    if (h.count() == 0) return;
    table.add({name, std::to_string(h.count()), format_duration_ns(h.quantile(0.5)),
               format_duration_ns(h.quantile(0.9)), format_duration_ns(h.quantile(0.99)),
               format_duration_ns(h.quantile(0.999)), format_duration_ns(h.max())});
  };
  add("put", r.puts);
  add("get", r.gets);
  if (!table.empty()) std::fputs(table.str().c_str(), stdout);
  for (const auto& [code, n] : r.errors_by_code)
    std::printf("  %llu x %s\n", static_cast<unsigned long long>(n),
                std::string(to_string(code)).c_str());
  if (r.unfinished != 0)
    std::printf("%llu operations were still unanswered at the end\n",
                static_cast<unsigned long long>(r.unfinished));
  if (r.late_starts != 0)
    std::printf("%llu operations could not start: too many were outstanding\n",
                static_cast<unsigned long long>(r.late_starts));
}

/// Returns a progress bar if stderr is a terminal, and an empty function otherwise.
load_progress progress_bar(std::uint64_t duration_ms) {
  if (::isatty(STDERR_FILENO) != 1) return {};
  return [duration_ms, last = std::uint64_t{0}, last_ms = std::uint64_t{0}](
             std::uint64_t elapsed_ms, std::uint64_t operations) mutable {
    constexpr int width = 30;
    const auto done = static_cast<int>(std::min<std::uint64_t>(elapsed_ms, duration_ms) * width /
                                       std::max<std::uint64_t>(duration_ms, 1));
    const double rate = elapsed_ms > last_ms ? static_cast<double>(operations - last) * 1000.0 /
                                                   static_cast<double>(elapsed_ms - last_ms)
                                             : 0;
    std::fprintf(stderr, "\r[%s%s] %.1f s  %.0f/s   ", std::string(done, '#').c_str(),
                 std::string(width - done, '.').c_str(), static_cast<double>(elapsed_ms) / 1000,
                 rate);
    last = operations;
    last_ms = elapsed_ms;
  };
}

int parse_bench_flags(const strings& args, bench_flags& f) {
  flag_parser parser;
  add_tls_flags(parser, f.tls);
  parser.option("--connect", f.connect);
  parser.option("--clients", f.clients);
  parser.option("--connections", f.connections);
  parser.option("--value-bytes", f.value_bytes);
  parser.option("--keys", f.keys);
  parser.option("--reads", f.reads);
  parser.option("--seconds", f.seconds);
  parser.option("--rate", f.rate);
  parser.option("--timeout", f.timeout);
  parser.option("--seed", f.seed);
  parser.option("-o,--output", f.output);
  parser.toggle("--fill", f.fill);
  parser.toggle("--stale", f.stale);
  parser.toggle("--help,-h", f.help);
  const auto rest = parser.parse(args);
  if (!rest) return report_error(ctl_exit::usage, rest.error(), "see blixard bench kv --help");
  if (!f.help && !rest->empty())
    return unknown_flag(rest->front(), parser.names(), "blixard bench kv --help");
  if (f.output != "table" && f.output != "json")
    return report_error(ctl_exit::usage, "-o: \"" + f.output + "\" is neither table nor json");
  return 0;
}

}  // namespace

int run_bench(const strings& args) {
  if (args.empty() || (args[0] != "kv" && args[0] != "--help" && args[0] != "-h"))
    return report_error(ctl_exit::usage,
                        args.empty() ? "no benchmark given" : "unknown benchmark " + args[0],
                        "blixard bench kv");
  bench_flags flags;
  const strings rest(args.begin() + (args[0] == "kv" ? 1 : 0), args.end());
  if (const int code = parse_bench_flags(rest, flags); code != 0) return code;
  if (flags.help) {
    std::fputs(bench_usage, stdout);
    std::fputs(tls_usage, stdout);
    return 0;
  }
  const auto connection = connect_options(flags.connect, flags.tls);
  if (!connection)
    return report_error(cli::ctl_exit_code(connection.error().code), connection.error().message,
                        connection.error().hint);
  const auto options = options_of(flags, *connection);
  if (!options)
    return report_error(ctl_exit::usage, options.error(), "see blixard bench kv --help");
  const auto progress = progress_bar(options->duration_ms);
  const auto result = run_load(*options, progress);
  if (progress) std::fputs("\r\x1b[K", stderr);
  if (flags.output == "json")
    print_json(*options, result);
  else
    print_table(*options, result);
  if (result.operations() > 0) return 0;
  const auto code =
      result.errors_by_code.empty() ? errc::timeout : result.errors_by_code.begin()->first;
  return report_error(cli::ctl_exit_code(code), "no operation succeeded");
}

}  // namespace blixard::apps
