// For random valid stacks A and B: applying A and then B, with the VMs in any state, gives the same
// settings as applying B to an empty cluster, or a refusal that names what cannot change.
#include <gmock/gmock.h>

#include <cstdlib>
#include <random>
#include <regex>
#include <sstream>

#include "tests/unit/combined/model/stack_generator.hpp"

namespace blixard::model {
namespace {

using ::testing::ContainsRegex;
using ::testing::HasSubstr;
using ::testing::Not;

void disturb_vms(applied_stacks& c, std::mt19937& random) {
  for (const auto& vm : c.f.sm.vms_after({}, SIZE_MAX)) {
    const auto& name = vm->spec().name();
    if (name == "word" || vm->phase() != pb::PHASE_RUNNING) continue;
    const auto how = random() % 6;
    if (how == 0) c.type("vm stop " + name);
    if (how == 1) c.type("vm pause " + name);
    if (how == 1) c.f.observe(name, pb::PHASE_PAUSED);
    if (how == 2) c.f.observe(name, pb::PHASE_FAILED);
    if (how == 3) c.type("vm restart " + name);
  }
}

/// Returns the settings of the stack's VMs, without those that an omitted key leaves as they are.
std::map<std::string, cli::settings> declared_settings(applied_stacks& c, const json& stack) {
  std::map<std::string, cli::settings> out;
  const auto vms = stack.value("vms", json::object());
  for (const auto& [name, declared] : vms.items()) {
    auto& has = out[name] = cli::settings_of(c.f.vm(name));
    for (const auto& key : cli::section_of(pb::ObjectRef::VM).keys)
      if (((key.is_chosen || key.is_secret) && !declared.contains(key.name)) || key.name == "ip")
        has.erase(key.name);
  }
  return out;
}

/// Returns the exported sections of images, grants and policies.
std::string exported_without_vms(applied_stacks& c) {
  std::istringstream lines{c.stack("export --stack s")};
  std::string out;
  bool is_kept = false;
  for (std::string line; std::getline(lines, line);) {
    if (!line.starts_with(' '))
      is_kept = line == "images:" || line == "grants:" || line == "policies:";
    // An omitted zone stays as it is, and so does an image's pool.
    if (is_kept && !line.starts_with("    zone:") && !line.starts_with("    pool:"))
      out += line + "\n";
  }
  return out;
}

void expect_rebuilt_by_export(applied_stacks& c) {
  const auto text = c.stack("export --stack s");
  // The export says what it lacks. The secrets of backup targets are added again here.
  if (std::regex_search(text, std::regex{"# (Secrets are omitted: .*vm |Images|These)"})) return;
  const auto with_secrets = std::regex_replace(text, std::regex{"    (to|from): .?/backups"},
                                               "    secrets: \"RESTIC_PASSWORD=one\\n\"\n$&");
  applied_stacks other;
  ASSERT_THAT(other.stack("apply", with_secrets), Not(HasSubstr("error"))) << text;
  const std::regex chosen_at_start{" *backend: qemu\n"};
  EXPECT_EQ(std::regex_replace(other.stack("export --stack s"), chosen_at_start, ""),
            std::regex_replace(text, chosen_at_start, ""));
  for (const auto& vm : other.f.sm.vms_after({}, SIZE_MAX))
    EXPECT_EQ(cli::assigned_addresses_of(*vm),
              cli::assigned_addresses_of(c.f.vm(vm->spec().name())));
}

/// Returns false if B was refused.
bool expect_convergence(applied_stacks& c, const json& b) {
  applied_stacks fresh;
  EXPECT_THAT(fresh.stack("apply", b.dump()), Not(HasSubstr("error")));
  const auto before = c.sent.size();
  if (const auto out = c.stack("apply" + flags_for(b), b.dump()); out.starts_with("error")) {
    EXPECT_THAT(out, ContainsRegex(fixed_setting));
    EXPECT_EQ(c.sent.size(), before) << out;
    return false;
  }
  EXPECT_THAT(c.stack("diff --prune", b.dump()), HasSubstr("no changes"));
  EXPECT_EQ(declared_settings(c, b), declared_settings(fresh, b));
  EXPECT_EQ(exported_without_vms(c), exported_without_vms(fresh));
  expect_rebuilt_by_export(c);
  return true;
}

TEST(stack_property, applying_a_and_then_b_gives_b) {
  const char* given = std::getenv("STACK_SEEDS");
  const auto seeds = given == nullptr ? 20U : static_cast<unsigned>(std::stoul(given));
  stack_generator generator{true};
  unsigned applied = 0;
  const auto undrawn_keys = [&] {
    std::string out;
    for (const auto& section : cli::sections())
      for (const auto& key : section.keys)
        if (!generator.used.contains({std::string{section.name}, key.name}))
          out += std::string{section.name} + ": " + key.name + "\n";
    return out;
  };
  // Each new key changes what the seeds draw, so a rare one may need a few more of them.
  for (unsigned seed = 1; seed <= seeds || (seed <= 3 * seeds && !undrawn_keys().empty()); ++seed) {
    std::mt19937 random{seed};
    const auto a = generator.generate(random);
    SCOPED_TRACE("seed " + std::to_string(seed) + "\nA " + a.dump());
    applied_stacks c;
    ASSERT_THAT(c.stack("apply", a.dump()), Not(HasSubstr("error")));
    disturb_vms(c, random);
    // Two independent stacks nearly always differ in a fixed setting.
    const auto b = generator.generate(random, seed % 4 == 0 ? nullptr : &c);
    SCOPED_TRACE("B " + b.dump());
    if (b.size() > 1 && expect_convergence(c, b)) ++applied;
  }
  EXPECT_GT(applied, seeds / 3);
  EXPECT_EQ(undrawn_keys(), "");
}

}  // namespace
}  // namespace blixard::model
