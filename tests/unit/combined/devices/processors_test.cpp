// Follows a table of processor generations from QEMU's answers, through the cluster's choice, to
// the command line. The features of each model are those by which QEMU 10 tells it from the others.
#include <gmock/gmock.h>

#include <map>
#include <nlohmann/json.hpp>
#include <set>
#include <sstream>

#include "runtime/state/placement/mobility.hpp"
#include "runtime/vm/qemu/qemu.hpp"
#include "runtime/vm/qemu/qemu_capabilities.hpp"
#include "tests/unit/state/live_cluster.hpp"

namespace blixard::state::testing {
namespace {

using ::testing::Contains;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;
using features = std::set<std::string>;

features operator+(features all, const char* more) {
  std::istringstream words{more};
  all.insert(std::istream_iterator<std::string>{words}, {});
  return all;
}

const char* const immunities = "arch-capabilities rdctl-no ibrs-all mds-no";
const features haswell = features{} + "avx2 spec-ctrl";
const features skylake_client = haswell + "adx xsaves";
const features cascade_lake = skylake_client + "avx512f avx512vnni" + immunities;
const features ice_lake = cascade_lake + "sha-ni vaes vpclmulqdq gfni la57";
const features sapphire_rapids = ice_lake + "avx512-bf16 amx-tile";
const features granite_rapids = sapphire_rapids + "amx-fp16";
const features alder_lake = skylake_client + "sha-ni vaes vpclmulqdq gfni" + immunities;
const features naples = features{} + "avx2 adx xsaves sse4a sha-ni ibpb";
const features milan = naples + "clwb vaes vpclmulqdq";
const features genoa = milan + "avx512f avx512vnni gfni auto-ibrs";

const std::map<std::string, features> models{
    {"Haswell-v4", haswell},
    {"Skylake-Client-v4", skylake_client},
    {"Cascadelake-Server-v5", cascade_lake},
    {"Cooperlake-v2", cascade_lake + "avx512-bf16 hle rtm taa-no"},
    {"Icelake-Server-v6", ice_lake + "taa-no"},
    {"SapphireRapids-v3", sapphire_rapids + "hle rtm taa-no tsx-ldtrk"},
    {"GraniteRapids-v2", granite_rapids + "hle rtm taa-no tsx-ldtrk"},
    {"SierraForest-v2", alder_lake + "cmpccxadd"},
    {"EPYC-v3", naples},
    {"EPYC-Milan-v2", milan},
    {"EPYC-Genoa-v1", genoa}};

vm::qemu_capabilities capabilities_of(const features& host) {
  nlohmann::json definitions;
  for (const auto& [name, needed] : models) {
    std::vector<std::string> lacking;
    std::ranges::set_difference(needed, host, std::back_inserter(lacking));
    definitions["return"].push_back({{"name", name}, {"unavailable-features", lacking}});
  }
  nlohmann::json expansion;
  for (const auto& feature : host) expansion["return"]["model"]["props"][feature] = true;
  return vm::parse_capabilities(definitions.dump() + "\n" + expansion.dump());
}

struct processors : live_cluster {
  std::map<std::uint64_t, features> hosts;

  void join(std::uint64_t id, const features& host, std::uint32_t level = limits::level) {
    hosts[id] = host;
    const auto found = capabilities_of(host);
    auto node = fixture::node_of(id);
    node.set_accelerator("kvm");
    node.set_incarnation(f.node(id).incarnation() + 1);
    node.set_level(level);
    node.set_disk(id);
    auto& offer = *node.mutable_qemu();
    offer.set_vendor(host.contains("sse4a") ? "AMD" : "Intel");
    offer.add_types("pc-q35-10.0");
    for (const auto& model : found.cpus) offer.add_cpus(model);
    for (const auto& model : found.cpus_without_tsx) offer.add_cpus_without_tsx(model);
    for (const auto& flag : found.cpu_flags) offer.add_cpu_flags(flag);
    ASSERT_EQ(f.register_node(node).message(), "");
    run_text("cluster_level { level: " + std::to_string(level) + " }");
  }

  /// Returns the CPU on the command line with which the VM's node would start it.
  pb::Machine started(const std::string& name) const {
    vm::qemu_request r;
    r.accelerator = "kvm";
    (void)vm::choose_machine(f.vm(name), capabilities_of(hosts.at(f.vm(name).node())), r);
    return vm::machine_in({"-cpu", r.cpu});
  }
  features seen_by(const std::string& name) const {
    const auto cpu = started(name);
    auto out = models.at(cpu.cpu());
    out.insert(cpu.cpu_flags().begin(), cpu.cpu_flags().end());
    for (const auto& feature : cpu.cpu_without()) out.erase(feature);
    return out;
  }
  std::string obstacle(const std::string& name, std::uint64_t to) const {
    const auto vm = f.vm(name);
    const auto why = cold_migration_reason(vm, f.node(vm.node()), f.node(to), limits::level);
    return why.code() == describe::reason::NOTHING ? "" : describe::sentence_for(why);
  }
  void TestBody() override {}
};

TEST(processor_generations, a_guest_gets_the_best_model_that_all_hosts_of_its_vendor_can_run) {
  struct row {
    std::vector<features> hosts;  // the VM starts on the first
    std::string model;
    const char* also = "";  // features that the guest must see
  };
  const auto with_tsx = sapphire_rapids + "hle rtm taa-no tsx-ldtrk";
  for (const auto& [hosts, model, also] :
       std::vector<row>{{{haswell}, "Haswell-v4"},
                        {{cascade_lake}, "Cascadelake-Server-v5"},
                        {{cascade_lake + "avx512-bf16"}, "Cooperlake-v2"},
                        {{ice_lake}, "Icelake-Server-v6", "sha-ni vaes"},
                        {{sapphire_rapids}, "SapphireRapids-v3", "amx-tile"},
                        {{with_tsx}, "SapphireRapids-v3"},
                        {{granite_rapids}, "GraniteRapids-v2"},
                        {{alder_lake + "cmpccxadd"}, "SierraForest-v2"},
                        {{alder_lake}, "Skylake-Client-v4", "sha-ni vaes rdctl-no ibrs-all mds-no"},
                        {{naples}, "EPYC-v3"},
                        {{milan}, "EPYC-Milan-v2"},
                        {{genoa + "arch-capabilities"}, "EPYC-Genoa-v1"},
                        {{granite_rapids, sapphire_rapids}, "SapphireRapids-v3"},
                        {{with_tsx, sapphire_rapids}, "SapphireRapids-v3"},
                        {{granite_rapids, ice_lake, sapphire_rapids}, "Icelake-Server-v6"},
                        {{sapphire_rapids, cascade_lake}, "Cascadelake-Server-v5"},
                        {{ice_lake, alder_lake}, "Skylake-Client-v4", "sha-ni vaes rdctl-no"},
                        {{alder_lake, haswell}, "Haswell-v4"},
                        {{genoa, milan}, "EPYC-Milan-v2"},
                        {{sapphire_rapids, naples}, "SapphireRapids-v3"},
                        {{genoa, haswell}, "EPYC-Genoa-v1"}}) {
    SCOPED_TRACE(model + " on " + std::to_string(hosts.size()) + " hosts");
    processors cluster;
    for (std::uint64_t id = 1; id <= hosts.size(); ++id) cluster.join(id, hosts[id - 1]);
    cluster.create_running("web", 1);
    EXPECT_EQ(cluster.started("web").cpu(), model);
    const auto seen = cluster.seen_by("web");
    EXPECT_THAT(seen, ::testing::IsSupersetOf(features{} + also));
    EXPECT_FALSE(seen.contains("rtm"));
    EXPECT_FALSE(seen.contains("sse4a") && seen.contains("arch-capabilities"));
    for (std::uint64_t id = 1; id <= hosts.size(); ++id) {
      const bool is_same_vendor = hosts[id - 1].contains("sse4a") == hosts[0].contains("sse4a");
      EXPECT_EQ(cluster.obstacle("web", id).empty(), is_same_vendor) << "node " << id;
      EXPECT_TRUE(!is_same_vendor || std::ranges::includes(hosts[id - 1], seen)) << "node " << id;
    }
  }
}

TEST_F(processors, a_guest_does_not_migrate_live_to_a_host_that_lacks_its_model_or_needs_tsx_off) {
  join(1, ice_lake + "hle rtm taa-no", 5);
  create_running("old", 1);
  join(1, ice_lake + "hle rtm taa-no");
  create_running("new", 1);
  join(2, ice_lake);
  join(3, cascade_lake);
  EXPECT_THAT(f.vm("new").started_as().cpu_without(), Contains("taa-no"));
  EXPECT_EQ(obstacle("new", 2), "");
  EXPECT_THAT(obstacle("old", 2), HasSubstr("Icelake-Server-v6"));
  EXPECT_THAT(obstacle("new", 3), HasSubstr("Icelake-Server-v6"));
}

TEST_F(processors, a_vm_from_before_level_6_keeps_its_model_until_vm_set_chooses_again) {
  join(1, ice_lake, 5);
  create_running("web", 1);
  EXPECT_EQ(started("web").cpu(), "Cascadelake-Server-v5");
  join(1, ice_lake);
  f.act("web", pb::VM_RESTART);
  EXPECT_EQ(started("web").cpu(), "Cascadelake-Server-v5");
  EXPECT_THAT(started("web").cpu_without(), IsEmpty());
  ASSERT_EQ(run_text("vm_set { name: 'web' fields: 29 }").message(), "");
  EXPECT_EQ(started("web").cpu(), "Icelake-Server-v6");
}

TEST_F(processors, a_named_model_may_need_tsx_taken_out_and_gets_no_further_instructions) {
  join(1, sapphire_rapids);
  create_running("new", 1, "cpu: 'Icelake-Server-v6'");
  EXPECT_TRUE(std::ranges::includes(sapphire_rapids, seen_by("new")));
  create_running("old", 1, "cpu: 'Haswell-v4'");
  EXPECT_THAT(seen_by("old"), ::testing::AllOf(Contains("rdctl-no"), Not(Contains("sha-ni"))));
}

}  // namespace
}  // namespace blixard::state::testing
