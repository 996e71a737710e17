// Compares what commands declare with what their dry runs find, and checks the sentences.
#include "runtime/describe/consequence_limit.hpp"

#include <gmock/gmock.h>

#include <map>
#include <random>
#include <set>

#include "runtime/cli/core/confirmation.hpp"
#include "tests/unit/combined/model/backed_up_cluster.hpp"
#include "tests/unit/tier.hpp"

namespace blixard::model {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::StartsWith;

/// The running VMs `db`, with a system disk and the disk `data`, and `web`, without disks.
class tried_cluster : public backed_up_cluster {
 public:
  tried_cluster() {
    for (const char* line :
         {"vm create db --disk 1G --stopped", "disk create data --size 1G", "disk attach data db",
          "disk create spare --size 1G", "vm start db", "vm create web"})
      must(line);
  }

  void must(const std::string& line) {
    EXPECT_EQ(type(line).message(), "") << line;
    come_to_rest();
  }

  static std::optional<pb::Command> command_of(const cli::invocation& inv) {
    const auto request = inv.spec->build(inv, {});
    pb::Command out;
    if (!request ||
        (request->kind != frame_kind::command && request->kind != frame_kind::planned) ||
        !parse(out, request->body))
      return std::nullopt;
    return out;
  }
  pb::Command signed_command(const std::string& line) {
    return state::testing::with_caller(f.sm,
                                       *command_of(*cli::parse_command(*cli::split_words(line))));
  }

  static std::vector<std::string> sentences_in(const pb::Answer& answer) {
    EXPECT_EQ(answer.message(), "");
    EXPECT_TRUE(answer.has_consequences());
    std::vector<std::string> out;
    out.append_range(answer.consequences().stops());
    out.append_range(answer.consequences().destroys());
    return out;
  }
  std::vector<std::string> found(const std::string& line) {
    return sentences_in(f.sm.scratch_copy().dry_run(signed_command(line)));
  }
  std::vector<std::string> found_in_list(const std::vector<std::string>& lines) {
    std::vector<pb::Command> all;
    for (const auto& line : lines) all.push_back(signed_command(line));
    return sentences_in(f.sm.scratch_copy().dry_run(all));
  }
};

TEST(consequences, a_dry_run_names_the_guests_that_stop) {
  tried_cluster c;
  EXPECT_THAT(c.found("vm stop db"), ElementsAre("VM db is shut down."));
  EXPECT_THAT(c.found("vm stop db --force"),
              ElementsAre("VM db is powered off without a shutdown."));
  EXPECT_THAT(c.found("vm restart db"), ElementsAre("VM db is shut down and started again."));
  EXPECT_THAT(c.found("vm pause db"), ElementsAre("VM db is paused."));
  EXPECT_THAT(c.found("vm suspend db"), ElementsAre("VM db is suspended."));
  EXPECT_THAT(c.found("vm migrate web --cold"),
              ElementsAre(StartsWith("VM web is shut down, and boots on node ")));
  EXPECT_THAT(c.found("vm stop word"), IsEmpty()) << "it is stopped already";
  EXPECT_THAT(c.found("vm set db --memory 1G"), IsEmpty());
}

TEST(consequences, a_drain_names_the_guests_that_cannot_migrate_live) {
  tried_cluster c;
  const auto drain = "node drain " + std::to_string(c.f.vm("web").node());
  EXPECT_THAT(c.found(drain),
              ::testing::Contains(StartsWith("VM web is shut down, and boots on node ")));
  c.must("vm stop web");
  EXPECT_THAT(c.found(drain), ::testing::Not(::testing::Contains(HasSubstr("web"))));
}

TEST(consequences, a_dry_run_names_the_data_that_is_lost) {
  tried_cluster c;
  const std::string trashed =
      "The system disk of VM db goes to the trash, and is deleted after 1d.";
  const std::string deleted = "The system disk of VM db is deleted permanently.";
  EXPECT_THAT(c.found("vm delete web"), ElementsAre(StartsWith("VM web ")));
  EXPECT_THAT(c.found("vm delete db"), ElementsAre(StartsWith("VM db "), trashed));
  EXPECT_THAT(c.found("vm delete db --now"), ElementsAre(StartsWith("VM db "), deleted));
  EXPECT_THAT(c.found("vm delete db --keep-disk"), ElementsAre(StartsWith("VM db ")));
  EXPECT_THAT(c.found("disk delete spare"), ElementsAre("Disk spare is deleted permanently."));
  EXPECT_THAT(c.found("image delete base"), ElementsAre("Image base is deleted permanently."));
  c.must("vm stop db");
  EXPECT_THAT(c.found("disk detach db"), IsEmpty());
  c.must("disk detach data");
  EXPECT_THAT(c.found("snapshot restore db base --discard"),
              ElementsAre("The system disk of VM db is overwritten."));
  c.must("vm delete db");
  EXPECT_THAT(c.found("vm undelete db --force"), IsEmpty());
  EXPECT_THAT(c.found("trash delete db"),
              ElementsAre("VM db is deleted from the trash permanently, with its disks."));
}

TEST(consequences, a_list_is_compared_as_a_whole) {
  tried_cluster c;
  EXPECT_THAT(c.found_in_list({"vm stop web", "vm start web", "vm delete db", "trash delete db",
                               "disk create new --size 1G", "disk delete new"}),
              ElementsAre("VM db stops.", "VM web is shut down and started again.",
                          "The system disk of VM db is deleted permanently."));
}

TEST(consequences, a_long_list_ends_with_the_number_of_the_others) {
  tried_cluster c;
  std::vector<std::string> lines;
  for (int i = 0; i < consequences_max + 2; ++i) {
    ASSERT_EQ(c.type("disk create d" + std::to_string(i) + " --size 1M").message(), "");
    lines.push_back("disk delete d" + std::to_string(i));
  }
  auto all = c.found_in_list(lines);
  EXPECT_EQ(std::ssize(all), consequences_max + 1);
  EXPECT_EQ(all.back(), "2 more losses are not listed.");
  lines.pop_back();
  EXPECT_THAT(c.found_in_list(lines).back(), StartsWith("Disk d")) << "one more is no shorter";
}

/// Builds a random line for the command. The names are few, so that it often succeeds.
std::vector<std::string> random_words(const cli::command_spec& spec, std::mt19937& random) {
  const auto one_of = [&](const std::vector<std::string>& all) {
    return all[random() % all.size()];
  };
  const std::vector<std::string> vms{"db", "web", "word"};
  const std::map<std::string_view, std::vector<std::string>> values{
      {"DISK", {"db", "data", "spare"}},
      {"NODE", {"1", "2", "3"}},
      {"SIZE", {"1G", "2G", "64G"}},
      {"POOL", {"word", "default"}},
      {"N", {"1", "2", "3"}},
      {"IMAGE", {"base", "installer"}},
      {"SNAPSHOT", {"base"}},
      {"NEW_NAME", vms},
      {"VM", vms}};
  auto out = *cli::split_words(spec.example);
  const bool is_about_data = spec.group == "vm" || spec.group == "disk" || spec.group == "trash" ||
                             spec.group == "node" || spec.group == "snapshot";
  if (is_about_data) {
    out = {std::string{spec.group}, std::string{spec.verb}};
    for (const auto& arg : spec.args)
      out.push_back(one_of(values.contains(arg.name) ? values.at(arg.name)
                           : spec.group == "disk"    ? values.at("DISK")
                                                     : vms));
  }
  for (auto more = spec.flags.empty() ? 0 : random() % 3; more != 0; --more) {
    const auto& flag = spec.flags[random() % spec.flags.size()];
    if (!flag.value.empty() && !values.contains(flag.value)) continue;
    out.emplace_back(flag.name);
    if (!flag.value.empty()) out.push_back(one_of(values.at(flag.value)));
  }
  return out;
}

TEST(consequences, no_random_command_does_more_harm_than_it_declares) {
  std::vector<const cli::command_spec*> commands;
  for (const auto& spec : cli::command_table())
    if (spec.declares.has_dry_run)
      commands.insert(commands.end(), spec.group == "vm" || spec.group == "disk" ? 4 : 1, &spec);
  std::set<std::string> harmless;
  std::set<std::string> harmful;
  for (unsigned seed = 0; seed < (is_quick_tier() ? 20U : 1000U); ++seed) {
    std::mt19937 random{seed};
    tried_cluster c;
    for (int step = 0; step < 150; ++step) {
      const auto words = random_words(*commands[random() % commands.size()], random);
      const auto inv = cli::parse_command(words);
      auto command = inv ? tried_cluster::command_of(*inv) : std::nullopt;
      if (!command) continue;
      const auto tried =
          c.f.sm.scratch_copy().dry_run(state::testing::with_caller(c.f.sm, *command));
      if (tried.error() != 0) continue;
      const auto& all = tried.consequences();
      const auto found = !all.destroys().empty() ? cli::harm::destroys
                         : !all.stops().empty()  ? cli::harm::stops
                                                 : cli::harm::none;
      ASSERT_LE(found, cli::declared_harm(*inv))
          << "seed " << seed << ": " << ::testing::PrintToString(words) << all.ShortDebugString();
      (found == cli::harm::none ? harmless : harmful).insert(inv->spec->name());
      (void)c.run_with_ids(*command);
      if (random() % 2 == 0) c.come_to_rest();
      if (random() % 100 == 0) c.f.node_down(3, c.f.node(3).incarnation());
    }
  }
  EXPECT_GE(harmless.size(), 30U) << "too few commands succeed";
  EXPECT_GE(harmful.size(), 10U);
}

TEST(consequences, every_declaration_is_a_sentence_about_flags_that_exist) {
  for (const auto& spec : cli::command_table()) {
    const auto& declared = spec.declares.causes;
    EXPECT_EQ(declared.sentence.ends_with('.'), declared.kind != cli::harm::none) << spec.name();
    for (const auto flags : {declared.only_with, declared.not_with, spec.declares.has_steps_with})
      for (const auto& choice : cli::split_choices(flags)) {
        const auto flag = choice.substr(choice.starts_with('!') ? 1 : 0);
        EXPECT_TRUE(std::ranges::contains(spec.flags, flag, &cli::flag_spec::name) ||
                    std::ranges::contains(spec.args, flag, &cli::arg_spec::name))
            << spec.name() << " " << flag;
      }
  }
}

}  // namespace
}  // namespace blixard::model
