// Generates random valid stacks from the tables of VM settings and stack keys.
#pragma once

#include <gmock/gmock.h>

#include <random>

#include "runtime/cli/commands/stacks/object_settings.hpp"
#include "tests/unit/combined/model/applied_stacks.hpp"
#include "tests/unit/combined/model/setting_examples.hpp"

namespace blixard::model {

using cli::json;

/// Each choice sets one key, with the other keys that it needs.
using choices = std::vector<json>;

inline json keys_of_flags(const std::string& flags) {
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

inline choices vm_choices() {
  // The VMs of A and B compete for these.
  auto out =
      json::parse(
          R"([{"publish": "8081:80"}, {"publish": "8080:80"}, {"memory": "1G"}, {"after": "v0"},
      {"after": "v1"}, {"ip": "10.77.0.2"}, {"network": "n0"}, {"network": "n1"}, {"state": "stopped"},
      {"state": "running"}, {"disk": "1G"}, {"tenant": "default"}, {"image": "i0"}])")
          .get<choices>();
  for (const auto& key : cli::section_of(pb::ObjectRef::VM).keys)
    if (key.of_vm != nullptr && key.name != "disconnect") {  // see add_dependent_keys()
      auto one = keys_of_flags(example_of(*key.of_vm).context);
      one.update(keys_of_flags(typed(*key.of_vm)));
      if (key.name == "replicas" || key.name == "replica_lag" || key.name == "pool" ||
          key.name == "track_changes")
        one["disk"] = "1G";
      out.push_back(std::move(one));
    }
  return out;
}

/// An image has one of the two checksums, so that key cannot be in its base.
inline choices image_choices() {
  const std::string first(64, 'c');
  return {{{"sha256", first}},
          {{"sha256", std::string(64, 'd')}},
          {{"sha512", std::string(128, 'e')}, {"timeout", "10m"}},
          {{"sha256", first}, {"tenant", "default"}},
          {{"sha256", std::string(64, 'f')}, {"pool", "word"}}};
}

struct generated_section {
  std::string name;
  std::vector<std::string> objects;
  json base;
  choices more;
  std::size_t drawn = 0;
};

inline std::vector<generated_section> generated_sections() {
  const auto of = [](const char* text) { return json::parse(text); };
  return {
      {"quotas",
       {"default"},
       of(R"({"vms": 20})"),
       of(R"([{"vcpus": 30}, {"memory": "40G"}, {"disk": "500G"}, {"pool": "word=90G"}])")},
      {"grants",
       {"ann", "group:ops"},
       json::object(),
       of(R"([{"shop": "viewer"}, {"shop": "admin"}, {"default": "operator"}, {"*": "admin"}, {"*": "auditor"}])")},
      {"images", {"i0", "i1"}, of(R"({"url": "https://example.org/disk"})"), image_choices()},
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
       of(R"([{"size": "2G"}, {"vm": "v0"}, {"vm": "v1"}, {"pool": "word"}, {"replicas": 2}, {"iops": 100}, {"backup": "off"}, {"bandwidth": "10M"},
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
       of(R"([{"keep": "3,7d"}, {"at": "04:00"}, {"on": "mon"}, {"every": "6h"}, {"zone": "UTC"}, {"freeze_timeout": "30s"}, {"tenant": "shop"}])")},
      {"policies",
       {"p1", "p2"},
       of(R"({"to": "/backups/a", "secrets": "RESTIC_PASSWORD=one\n"})"),
       of(R"([{"all": true}, {"label": "zone=a"}, {"vm": "v0"}, {"all": true, "to": "/backups/b"},
           {"all": true, "to": "/backups/c", "secrets": "RESTIC_PASSWORD=two\n"}, {"all": true, "limit_upload": "10M"},
           {"label": "zone=b", "time_limit": "90m"}, {"all": true, "test": "off"}, {"label": "zone=a", "expect": "ready"},
           {"all": true, "unattached_disks": "off"}, {"vm": "v0", "unattached_disks": "on"}, {"all": true, "local_target": "on"},
           {"all": true, "local_target": "on", "to": "/backups/b"}, {"vm": "v1", "cluster_state": "off"}, {"all": true, "check_share": "1/10"}])")},
      {"policies",
       {"p3"},
       of(R"({"do": "follow", "from": "/backups/a", "secrets": "RESTIC_PASSWORD=one\n"})"),
       of(R"([{"pool": "word", "late_after": "1h"}, {"map_pool": "fast=word", "map_network": "lan=n0"},
           {"cluster": "1f3a9c02e5b7d846"}])")}};
}

inline constexpr const char* fixed_setting =
    "cannot be changed|cannot be reduced|is protected|which the file omits|another checksum";

inline std::string flags_for(const json& stack) {
  std::string out = " --prune --restart --delete-data";
  const auto vms = stack.value("vms", json::object());
  for (const auto& vm : vms.items()) out += " --replace " + vm.key();
  return out;
}

class stack_generator {
 public:
  /// A policy that follows needs a target that has another cluster's backups.
  explicit stack_generator(bool may_follow = false) {
    if (!may_follow)
      std::erase_if(sections_, [](const auto& section) { return section.base.contains("from"); });
  }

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
                               ::testing::ContainsRegex(fixed_setting)))
            continue;
          for (const auto& item : object.items()) {
            // A grant is written as TENANT: ROLE.
            if (section.name == "grants") used.emplace(section.name, "role");
            used.emplace(section.name, section.name == "grants" ? "tenant" : item.key());
          }
          stack = std::move(next);
        }
      }
    stack = shuffled(stack, random);
    add_dependent_keys(stack);
    return stack;
  }

  std::set<std::pair<std::string, std::string>> used;  // sections and keys

 private:
  /// Adds the keys that are valid only with certain values of the others.
  void add_dependent_keys(json& stack) {
    if (const json::json_pointer vm{"/vms/v1"}; stack.contains(vm / "network")) {
      stack[vm / "disconnect"] = stack[vm].value("network", "");
      used.emplace("vms", "disconnect");
    }
    if (const json::json_pointer vm{"/vms/v1"}; stack.contains(vm)) {
      stack[vm / "skip_cloud_init_check"] = stack.contains(vm / "user_data");
      used.emplace("vms", "skip_cloud_init_check");
    }
    if (const json::json_pointer rule{"/rules/r1"};
        stack.contains(rule / "to_address") && !stack.contains(rule / "deny")) {
      stack[rule / "host_access"] = true;
      used.emplace("rules", "host_access");
    }
  }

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

}  // namespace blixard::model
