// blixard-sim: runs seeds and prints the hash of each history. For a failing seed it prints the
// violated invariant and a command that reproduces the failure.
#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <string>
#include <string_view>

#include "tests/sim/program.hpp"
#include "tests/sim/world.hpp"

namespace {

using namespace blixard::sim;

constexpr const char* usage =
    "blixard-sim [--seed N] [--seeds K] [--ops M] [--nodes N] [--fault NAME=PROBABILITY]...\n"
    "            [--lasting] [--mutant NAME] [--hunt] [--shrink] [--events N] [--quiet] [--list]\n"
    "Simulates K clusters, with seeds N, N+1, ... Exits with 1 if an invariant is violated.\n"
    "--lasting injects faults that never heal, and checks that the cluster stays available.\n"
    "--shrink reduces a failing run to fewer operations, nodes and faults.\n"
    "--mutant injects a bug. --hunt stops at the first failing seed, and exits with 1 if none "
    "fails.\n";

struct arguments {
  options run;
  std::uint64_t seeds = 1;
  bool quiet = false;
  bool hunt = false;
  bool shrink = false;
};

arguments parse(int argc, char** argv) {
  arguments a;
  for (int i = 1; i < argc; ++i) {
    const std::string_view name{argv[i]};
    if (name == "--quiet") {
      a.quiet = true;
      continue;
    }
    if (name == "--shrink") {
      a.shrink = true;
      continue;
    }
    if (name == "--lasting") {
      a.run.lasting = true;
      continue;
    }
    if (name == "--hunt") {
      a.hunt = true;
      continue;
    }
    if (name == "--list") list<fault>(fault_count, injectable_bugs());
    if (i + 1 == argc) usage_error("unknown option or missing value: " + std::string{name}, usage);
    const char* value = argv[++i];
    if (name == "--seed") {
      a.run.seed = number(value, usage);
    } else if (name == "--seeds") {
      a.seeds = number(value, usage);
    } else if (name == "--ops") {
      a.run.ops = number(value, usage);
    } else if (name == "--events") {
      a.run.events = std::max<std::uint64_t>(number(value, usage), 1);
    } else if (name == "--nodes") {
      a.run.nodes = number(value, usage);
    } else if (name == "--fault") {
      if (!set_probability(a.run, value))
        usage_error(std::string{"invalid fault: "} + value, usage);
    } else if (name == "--mutant") {
      if (!inject_by_name(a.run, value))
        usage_error(std::string{"this program cannot inject: "} + value, usage);
    } else {
      usage_error("unknown option: " + std::string{name}, usage);
    }
  }
  return a;
}

void show(const options& o, const outcome& r) {
  for (const auto& line : r.last_events) std::printf("    %s\n", line.c_str());
  std::printf("seed %llu FAILED: %s: %s\n", static_cast<unsigned long long>(o.seed),
              r.check.c_str(), r.what.c_str());
  std::printf("replay: %s\n", replay_command(o).c_str());
}

// Searches for a smaller run that violates the same invariant, by reducing the operations, the
// nodes and the kinds of faults until no reduction still fails. Takes at most a few hundred runs.
options shrink(options o, const outcome& broken) {
  const auto probabilities = draw_probabilities(o);
  for (std::size_t i = 0; i < fault_count; ++i) o.fixed[i] = probabilities[i];
  const auto try_it = [&](const options& smaller) {
    const auto r = simulate(smaller);
    if (!r.failed || r.check != broken.check) return false;
    o = smaller;
    return true;
  };
  (void)try_it(o);
  for (bool progress = true; progress;) {
    progress = false;
    for (std::uint64_t cut = o.ops / 2; cut > 0; cut /= 2) {
      auto smaller = o;
      smaller.ops -= std::min(cut, o.ops - 1);
      progress = (smaller.ops < o.ops && try_it(smaller)) || progress;
    }
    if (auto smaller = o; o.nodes != 3) {
      smaller.nodes = 3;
      progress = try_it(smaller) || progress;
    }
    for (std::size_t i = 0; i < fault_count; ++i) {
      auto smaller = o;
      if (*o.fixed[i] == 0) continue;
      smaller.fixed[i] = 0;
      progress = try_it(smaller) || progress;
    }
  }
  return o;
}

void show_smaller(const options& o, const outcome& r) {
  const auto smaller = shrink(o, r);
  const auto again = simulate(smaller);
  for (const auto& line : again.last_events) std::printf("    %s\n", line.c_str());
  std::printf("smaller: %s: %s\nreplay: %s\n", again.check.c_str(), again.what.c_str(),
              replay_command(smaller).c_str());
}

}  // namespace

int main(int argc, char** argv) {
  const auto a = parse(argc, argv);
  if (a.hunt) return hunt(a.run, a.seeds, simulate);
  int code = 0;
  for (std::uint64_t n = 0; n < a.seeds; ++n) {
    auto o = a.run;
    o.seed += n;
    const auto r = simulate(o);
    if (!a.quiet || r.failed)
      std::printf(
          "seed %llu hash %016llx ms %llu events %llu answered %llu commits %llu elections %llu "
          "crashes %llu installs %llu transfers %llu resumed %llu members %llu lost %llu downs "
          "%llu vms %llu "
          "undecided %llu recoveries %llu\n",
          static_cast<unsigned long long>(o.seed), static_cast<unsigned long long>(r.hash),
          static_cast<unsigned long long>(r.virtual_ms), static_cast<unsigned long long>(r.events),
          static_cast<unsigned long long>(r.answered), static_cast<unsigned long long>(r.commits),
          static_cast<unsigned long long>(r.elections), static_cast<unsigned long long>(r.crashes),
          static_cast<unsigned long long>(r.installs), static_cast<unsigned long long>(r.transfers),
          static_cast<unsigned long long>(r.resumed),
          static_cast<unsigned long long>(r.members_changed),
          static_cast<unsigned long long>(r.disks_lost), static_cast<unsigned long long>(r.downs),
          static_cast<unsigned long long>(r.vm_starts),
          static_cast<unsigned long long>(r.undecided),
          static_cast<unsigned long long>(r.recoveries));
    std::fflush(stdout);
    if (!r.failed) continue;
    show(o, r);
    if (a.shrink) show_smaller(o, r);
    code = 1;
  }
  return code;
}
