// blixard-stories: tries all short stories, or longer ones by seed.
#include <algorithm>
#include <cstdio>
#include <map>
#include <random>
#include <sstream>
#include <string_view>
#include <unordered_map>

#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "tests/sim/failure.hpp"
#include "tests/sim/program.hpp"
#include "tests/sim/stories/story.hpp"

namespace blixard::sim::stories {
namespace {

constexpr const char* usage =
    "blixard-stories [--events N] [--replicas N] [--seeds K] [--mutant NAME] [--replay STORY]\n"
    "                [--moves 1|2]\n"
    "Tries all stories of up to N events (default 3), or K random ones of that length.\n"
    "With --moves, the stories begin at each step of a live move between pools:\n"
    "1 has a spare host, and 2 rebuilds three replicas in place.\n"
    "Exits with 1 if one breaks the rule, and prints it. --replay shows all that happens in it.\n"
    "--mutant injects a bug, and exits with 1 if no story finds it.\n";

constexpr auto mutants = std::to_array<std::pair<std::string_view, replication_bug>>({
    {"spoils_before_reading", replication_bug::spoils_before_reading},
    {"copies_unchecked", replication_bug::copies_unchecked},
    {"doubts_not_saved", replication_bug::doubts_not_saved},
    {"verdict_ignored", replication_bug::verdict_ignored},
    {"majority_ignored", replication_bug::majority_ignored},
    {"related_replicas_vote", replication_bug::related_replicas_vote},
    {"dropped_unread", replication_bug::dropped_unread},
    {"healthy_disks_reset", replication_bug::healthy_disks_reset},
    {"lost_drive_ignored", replication_bug::lost_drive_ignored},
    {"kept_copy_overwritten", replication_bug::kept_copy_overwritten},
    {"deleted_before_rollback", replication_bug::deleted_before_rollback},
});

/// Returns the beginnings of all stories, by name. `replicas` may be 0 for any number.
std::map<std::string, setup> setups(std::uint64_t replicas) {
  std::map<std::string, setup> out;
  for (std::uint32_t n = 0; n < 24; ++n)
    if (const setup s{n / 8 + 1, n % 2 + 1, n % 4 < 2, n % 8 < 4};
        replicas == 0 || replicas == s.replicas)
      out[std::to_string(s.disks) + "x" + std::to_string(s.replicas) +
          (s.runs ? " running" : " stopped") + (s.is_verified ? " verified" : "")] = s;
  return out;
}

/// As in "1x2 running, step 7 of a live move".
constexpr std::string_view move_suffix = " of a live move";
constexpr std::string_view in_place_suffix = " in place";

class search {
 public:
  explicit search(std::uint64_t failures_max) : failures_max_(failures_max) {}

  void try_all(const std::string& name, const setup& s, std::uint64_t events) {
    known_.clear();
    passes(name, [&] { stories_ += continue_all(world{s, seen}, name, events); });
  }

  void try_moves(const std::string& name, setup s, std::uint64_t events) {
    known_.clear();
    s.moves = true;
    const world first{s, seen};
    for (std::uint64_t step = 0, last = UINT64_MAX; step < last && failures_ < failures_max_;
         ++step) {
      const auto story = name + ", step " + std::to_string(step) + std::string{move_suffix} +
                         std::string{s.in_place ? in_place_suffix : ""};
      passes(story, [&] {
        world w{first};
        if (!advance_live_move(w, step)) last = step;
        try_losses_during_move(w);
        known_.erase(w.summary());  // it omits what a cluster that is not at rest is about to do
        stories_ += continue_all(w, story, events);
        known_.erase(w.summary());
      });
    }
  }

  void try_seed(std::uint64_t seed, std::uint64_t events) {
    if (failures_ >= failures_max_) return;
    std::mt19937_64 chance{seed};
    const auto all = setups(0);
    const auto first = std::next(all.begin(), static_cast<std::ptrdiff_t>(chance() % all.size()));
    auto story = first->first;
    world w{first->second, seen};
    ++stories_;
    passes(story, [&] {
      for (auto left = events; left > 0; --left) {
        const auto next = events_in(w);
        const auto& e = next[chance() % next.size()];
        story += ", " + e.name;
        play(w, e);
      }
      try_endings(w);
    });
  }

  void replay(const std::string& story) {
    std::istringstream in{story};
    std::string name;
    std::getline(in, name, ',');
    if (!setups(0).contains(name)) usage_error("unknown beginning: " + name, usage);
    passes(story, [&] {
      seen.is_verbose = in.eof();
      auto s = setups(0).at(name);
      s.moves = story.find(move_suffix) != std::string::npos;
      s.in_place = story.contains(in_place_suffix);
      world w{s, seen};
      seen.is_verbose = true;
      w.note([&w] { return w.summary(); });
      if (s.moves && std::getline(in >> std::ws, name, ',')) {
        advance_live_move(w, std::stoull(name.substr(name.find(' '))));
        if (in.eof()) try_losses_during_move(w);
      }
      while (std::getline(in >> std::ws, name, ',')) {
        const auto all = events_in(w);
        const auto known = std::ranges::find(all, name, &event::name);
        play(w, known == all.end() ? event{name} : *known);
      }
      try_endings(w);
    });
  }

  [[nodiscard]] std::uint64_t report() const {
    std::printf("%lu stories, which end in %lu different states; %lu failed\n", stories_, states_,
                failures_);
    return failures_;
  }

  observer seen;

 private:
  bool passes(const std::string& story, const std::function<void()>& work) {
    if (failures_ >= failures_max_) return false;
    try {
      work();
      return true;
    } catch (const failure& f) {
      std::printf("FAILED: %s: --replay \"%s\"\n", f.check().c_str(), story.c_str());
      if (seen.is_verbose) std::printf("%s\n", f.what());
      std::fflush(stdout);
      ++failures_;
      return false;
    }
  }

  void try_endings(const world& w) {
    ++states_;
    for (const bool hosts_return : {true, false})
      if (hosts_return || !std::ranges::all_of(w.hosts, &host::is_up)) {
        w.note([] { return "--- the user takes over"; });
        world copy{w};
        end_story(copy, hosts_return);
      }
  }

  /// Returns the number of stories that begin with this one. A refused command ends none.
  // NOLINTNEXTLINE(misc-no-recursion): as deep as a story is long
  std::uint64_t continue_all(const world& w, const std::string& story, std::uint64_t events) {
    auto& counts = known_[w.summary()];
    if (counts.empty()) counts[0] = passes(story, [&] { try_endings(w); }) ? 1 : 0;
    if (counts[0] == 0 || counts.contains(events)) return counts[events];
    std::uint64_t count = 1;
    for (const auto& e : events_in(w)) {
      world next{w};
      const auto longer = story + ", " + e.name;
      bool has_happened = false;
      if (passes(longer, [&] { has_happened = play(next, e); }) && has_happened)
        count += continue_all(next, longer, events - 1);
    }
    return counts[events] = count;
  }

  const std::uint64_t failures_max_;
  /// By summary: the results of continue_all(), by the number of further events.
  std::unordered_map<std::string, std::map<std::uint64_t, std::uint64_t>> known_;
  std::uint64_t stories_ = 0;
  std::uint64_t states_ = 0;
  std::uint64_t failures_ = 0;
};

int run(const std::map<std::string, std::string>& options) {
  const auto value = [&](const char* name) { return number(options.at(name).c_str(), usage); };
  const auto& mutant = options.at("--mutant");
  const auto* const bug = std::ranges::find(mutants, mutant, [](auto& m) { return m.first; });
  if (!mutant.empty() && bug == mutants.end()) usage_error("unknown bug: " + mutant, usage);
  if (!mutant.empty()) inject(bug->second);
  search s{mutant.empty() ? 100U : 1U};
  const bool is_exhaustive = options.at("--replay").empty() && value("--seeds") == 0;
  if (!options.at("--replay").empty()) s.replay(options.at("--replay"));
  for (std::uint64_t seed = 1; seed <= value("--seeds"); ++seed)
    s.try_seed(seed, value("--events"));
  if (is_exhaustive)
    for (auto [name, one] : setups(value("--replicas"))) {
      one.in_place = value("--moves") == 2;
      if (value("--moves") == 0)
        s.try_all(name, one, value("--events"));
      else if (one.runs && (!one.in_place || one.replicas == 3))
        s.try_moves(name, one, value("--events"));
    }
  const bool has_failed = s.report() != 0;
  if (!mutant.empty()) return has_failed ? 0 : 1;
  for (std::uint32_t field = 0;
       field <= UINT16_MAX && is_exhaustive && value("--events") > 1 && value("--moves") == 0;
       ++field)
    if (const auto* rule = state::rule_of_command(field);
        rule != nullptr && !s.seen.effects.contains(rule->effect)) {
      std::printf("FAILED: no story has had the effect of command %u\n", field);
      return 1;
    }
  return has_failed ? 1 : 0;
}

}  // namespace
}  // namespace blixard::sim::stories

int main(int argc, char** argv) {
  std::map<std::string, std::string> options{{"--events", "3"}, {"--replicas", "0"},
                                             {"--seeds", "0"},  {"--mutant", ""},
                                             {"--replay", ""},  {"--moves", "0"}};
  for (int i = 1; i < argc; i += 2) {
    if (i + 1 == argc || !options.contains(argv[i]))
      blixard::sim::usage_error(std::string{"unknown option or missing value: "} + argv[i],
                                blixard::sim::stories::usage);
    options[argv[i]] = argv[i + 1];
  }
  return blixard::sim::stories::run(options);
}
