// For random valid stacks A and B: applying A and then B, with the VMs in any state, gives the same
// settings as applying B to an empty cluster, or a refusal that names what cannot change.
#include <gmock/gmock.h>

#include <cstdlib>
#include <random>
#include <regex>

#include "runtime/cli/commands/stacks/object_settings.hpp"
#include "tests/unit/combined/model/applied_stacks.hpp"
#include "tests/unit/combined/model/setting_examples.hpp"

namespace blixard::model {
namespace {

using cli::json;
using ::testing::ContainsRegex;
using ::testing::HasSubstr;
using ::testing::Not;

/// Each choice sets one key, with the other keys that it needs.
using choices = std::vector<json>;

json keys_of_flags(const std::string& flags) {
  const auto words = *cli::split_words(flags);
  auto out = json::object();
  for (std::size_t i = 0; i < words.size(); ++i) {
    auto& value = out[cli::key_of_flag(words[i])] = true;
    if (i + 1 < words.size() && !words[i + 1].starts_with("--")) value = words[++i];
    if (value == "user-data") value = "#cloud-config\npackages: [vim]\n";
    if (value == "network-config") value = "version: 2\n";
  }
  return out;
}

choices vm_choices() {
  // The VMs of A and B compete for these.
  auto out =
      json::parse(
          R"([{"publish": "8081:80"}, {"publish": "8080:80"}, {"memory": "1G"}, {"after": "v0"},
      {"after": "v1"}, {"ip": "10.77.0.2"}, {"network": "n0"}, {"network": "n1"}, {"state": "stopped"},
      {"state": "running"}, {"disk": "1G"}, {"tenant": "default"}])")
          .get<choices>();
  for (const auto& key : cli::section_of(pb::ObjectRef::VM).keys)
    if (key.of_vm != nullptr) {
      auto one = keys_of_flags(example_of(*key.of_vm).context);
      one.update(keys_of_flags(typed(*key.of_vm)));
      if (key.name == "replicas" || key.name == "replica_lag" || key.name == "pool" ||
          key.name == "track_changes")
        one["disk"] = "1G";
      out.push_back(std::move(one));
    }
  return out;
}

struct generated_section {
  std::string name;
  std::vector<std::string> objects;
  json base;
  choices more;
  std::size_t drawn = 0;
};

std::vector<generated_section> generated_sections() {
  const auto of = [](const char* text) { return json::parse(text); };
  return {
      {"quotas",
       {"default"},
       of(R"({"vms": 20})"),
       of(R"([{"vcpus": 30}, {"memory": "40G"}, {"disk": "500G"}, {"pool": "word=90G"}])")},
      {"networks",
       {"n0", "n1"},
       json::object(),
       of(R"([{"subnet": "10.60.0.0/24"}, {"subnet": "10.61.0.0/24"}, {"subnet": "10.60.0.0/24", "reserve": "10.60.0.200-10.60.0.210"},
           {"dns": "192.0.2.53"}, {"nat": "off"}, {"tenant": "default"}, {"inbound": "deny"}, {"outbound": "deny"},
           {"bridge": "br0", "vlan": "020"},
           {"bridge": "br1", "subnet": "192.0.2.0/24", "gateway": "192.0.2.1", "range": "192.0.2.100-192.0.2.150",
            "floating": "192.0.2.200-192.0.2.210", "firewall": "on", "subnet6": "fd00:1::/64", "gateway6": "fd00:1::1"}])")},
      {"vms", {"v0", "v1", "v2"}, json::object(), vm_choices()},
      {"disks",
       {"d0", "d1"},
       of(R"({"size": "1G"})"),
       of(R"([{"size": "2G"}, {"vm": "v0"}, {"vm": "v1"}, {"pool": "word"}, {"replicas": 2}, {"iops": 100}, {"bandwidth": "10M"},
           {"protection": "on"}, {"tenant": "default"}])")},
      {"rules",
       {"r0", "r1"},
       json::object(),
       of(R"([{"to": "zone=a"}, {"from": "zone=a"}, {"from_tenant": "shop"}, {"from_address": "any"}, {"port": "22"}, {"protocol": "udp"},
           {"outbound": true, "to_tenant": "shop"}, {"outbound": true, "to_address": "192.0.2.9"}, {"network": "n0"}, {"deny": true}, {"tenant": "shop"}])")},
      {"services",
       {"s0", "s1"},
       of(R"({"select": "zone=a"})"),
       of(R"([{"publish": "8080:80"}, {"publish": "8081:80"}, {"publish": "8082:80", "tenant": "default"},
           {"publish": "80:80", "network": "n0", "ip": "192.0.2.200"}, {"publish": "80:80", "network": "n1", "ip": "192.0.2.200"}])")},
      {"policies",
       {"p0"},
       of(R"({"do": "snapshot", "all": true})"),
       of(R"([{"keep": "3,7d"}, {"at": "04:00"}, {"on": "mon"}, {"every": "6h"}, {"zone": "UTC"}, {"freeze_timeout": "30s"}, {"tenant": "shop"}])")}};
}

constexpr const char* fixed_setting =
    "cannot be changed|cannot be reduced|is protected|which the file omits";

std::string flags_for(const json& stack) {
  std::string out = " --prune --restart --delete-data";
  const auto vms = stack.value("vms", json::object());
  for (const auto& vm : vms.items()) out += " --replace " + vm.key();
  return out;
}

class stack_generator {
 public:
  /// With `from`, the stack changes no setting of that cluster that is fixed.
  json generate(std::mt19937& random, applied_stacks* from = nullptr) {
    json stack{{"stack", "s"}};
    for (auto& section : sections_)
      for (const auto& name : section.objects) {
        if (random() % 4 == 0) continue;
        for (auto tries = 1 + random() % (section.name == "vms" ? 8 : 4); tries > 0; --tries) {
          auto next = stack;
          auto& object = next[section.name][name];
          if (object.is_null()) object = section.base;
          object.update(draw(section, random));
          if (empty_.stack("diff", next.dump()).starts_with("error")) continue;
          if (from != nullptr &&
              ::testing::Value(from->stack("diff" + flags_for(next), next.dump()),
                               ContainsRegex(fixed_setting)))
            continue;
          for (const auto& item : object.items()) used.emplace(section.name, item.key());
          stack = std::move(next);
        }
      }
    return shuffled(stack, random);
  }

  std::set<std::pair<std::string, std::string>> used;  // sections and keys

 private:
  /// Draws from a deck, so that few seeds cover all choices.
  static const json& draw(generated_section& section, std::mt19937& random) {
    if (section.drawn % section.more.size() == 0) std::ranges::shuffle(section.more, random);
    return section.more[section.drawn++ % section.more.size()];
  }

  static json shuffled(const json& object, std::mt19937& random) {
    if (!object.is_object()) return object;
    std::vector<std::string> keys;
    for (const auto& item : object.items()) keys.push_back(item.key());
    std::ranges::shuffle(keys, random);
    auto out = json::object();
    for (const auto& key : keys) out[key] = shuffled(object[key], random);
    return out;
  }

  std::vector<generated_section> sections_ = generated_sections();
  applied_stacks empty_;
};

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

void expect_rebuilt_by_export(applied_stacks& c) {
  const auto text = c.stack("export --stack s");
  if (text.starts_with("#")) return;  // it says what it lacks, such as secrets
  applied_stacks other;
  ASSERT_THAT(other.stack("apply", text), Not(HasSubstr("error"))) << text;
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
  expect_rebuilt_by_export(c);
  return true;
}

TEST(stack_property, applying_a_and_then_b_gives_b) {
  const char* given = std::getenv("STACK_SEEDS");
  const auto seeds = given == nullptr ? 20U : static_cast<unsigned>(std::stoul(given));
  stack_generator generator;
  unsigned applied = 0;
  for (unsigned seed = 1; seed <= seeds; ++seed) {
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
  // Images and backup targets need a server (tests/integration/cli/stacks_test.py).
  for (const auto& section : cli::sections())
    for (const auto& key : section.keys) {
      if (section.name == "images" || section.name == "grants" || section.name == "policies")
        continue;
      EXPECT_TRUE(generator.used.contains({std::string{section.name}, key.name}))
          << section.name << ": " << key.name;
    }
}

}  // namespace
}  // namespace blixard::model
