// A state machine with three nodes that takes commands as a user would type them.
#pragma once

#include <string>

#include "messages/domain/pools.hpp"
#include "messages/proto.hpp"
#include "runtime/cli/core/commands.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::model {

using state::testing::code_of;
using state::testing::from_text;
using state::testing::GiB;

class typed_commands : public state::testing::named_disks {
 public:
  typed_commands() {
    named_disks::SetUp();
    for (const std::uint64_t id : {1, 2, 3}) equip(id);
    EXPECT_EQ(type("network create lab --subnet 10.88.0.0/24").message(), "");
    EXPECT_EQ(type("vm create word --stopped").message(), "");  // for `--after word`
    EXPECT_EQ(type("pool add word /mnt/word").message(), "");   // for `--pool word`
    for (const std::uint64_t id : {1, 2, 3}) report_pool(id, "word", 100 * GiB);
    add_image("base", 'a', "");
    add_image("installer", 'b', "cd { bios: true }");
  }

  /// Applies the command. An error of the CLI is returned like one of the state machine.
  pb::Answer type(const std::string& line) {
    auto inv = cli::parse_command(*cli::split_words(line));
    if (inv)
      inv->texts = {{"user-data", "#cloud-config\npackages: [vim]\n"},
                    {"network-config", "version: 2\n"}};
    const auto request = inv.and_then([](const auto& i) { return i.spec->build(i, {}); });
    pb::Command command;
    if (request && parse(command, request->body)) return run_with_ids(command);
    pb::Answer out;
    out.set_error(static_cast<std::uint32_t>(errc::invalid_argument));
    out.set_message(request ? "not a command" : request.error().message);
    return out;
  }

  void add_image(const std::string& name, char hash, const std::string& more,
                 std::uint64_t node = 1) {
    const auto answer = f.run(from_text<pb::Command>(
        "image_add { node: " + std::to_string(node) + " image { name: '" + name +
        "' files { hash: '" + std::string(32, hash) +
        "' bytes: 1048576 disk_bytes: 1048576 format: 'raw' } " + more + " } }"));
    EXPECT_EQ(answer.message(), "");
  }

  void report(std::uint64_t node, pb::NodePools what) {
    what.set_node(node);
    what.set_incarnation(f.node(node).incarnation());
    pb::Command command;
    *command.mutable_node_pools() = std::move(what);
    EXPECT_EQ(f.run(command).message(), "");
  }
  void report_pool(std::uint64_t node, const std::string& name, std::uint64_t bytes,
                   const std::string& problem = {}) {
    pb::NodePools what;
    auto& pool = *what.add_pools() = *pool_on(f.node(node), name);
    pool.set_size_bytes(bytes);
    pool.set_has_reflinks(true);  // for --do follow
    pool.set_problem(problem);
    report(node, std::move(what));
  }

  /// Adds the ids that the leader would draw for a new VM.
  pb::Answer run_with_ids(pb::Command& command) {
    if (command.has_vm_create()) {
      command.mutable_vm_create()->set_uuid(next_id());
      command.mutable_vm_create()->set_disk_id(next_id());
    }
    return f.run(command);
  }

  std::string next_id() { return std::to_string(1'000'000'000'000'000 + ++ids_); }

  void equip(std::uint64_t id, std::uint64_t disk_bytes = 100 * GiB) {
    auto node = state::testing::fixture::node_of(id, 16, 32 * GiB);
    node.mutable_capacity()->set_disk_bytes(disk_bytes);
    node.set_incarnation(std::max(id * 100, f.node(id).incarnation()) + 1);
    node.set_level(limits::level);
    node.set_disk(id * 100);
    node.MergeFrom(from_text<pb::Node>(
        "labels { key: 'zone' value: 'a' } devices { name: 'dongle' address: 'usb:1234:5678' } "
        "qemu { uefi: true secure_boot: true swtpm: true cpus: ['Haswell', 'Nehalem'] "
        "types: 'pc-q35-7.2' address_bits: 40 }"));
    EXPECT_EQ(f.register_node(node).message(), "");
  }

 private:
  void TestBody() override {}

  std::uint64_t ids_ = 0;
};

}  // namespace blixard::model
