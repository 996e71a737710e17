// Tests the JSON form of a machine shape, which is stored in memory files and sent to other nodes.
#include "runtime/guard/shared/machine_shape.hpp"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

namespace blixard::vm {
namespace {

// Most keys are derived from C++ member names, so a rename would change the format. Every list has
// an element, so that the nested keys are covered too.
constexpr std::string_view released_shape = R"({
  "accelerator": "kvm", "machine": "pc-q35-7.2", "cpu": "Haswell", "uuid": "a-uuid",
  "vcpus": 2, "vcpus_max": 4, "memory_bytes": 1024, "memory_max_bytes": 4096,
  "kernel": true, "disk_image": true, "own_disk": true, "seed": true, "screen": true,
  "tpm": true, "copied": true, "user_network": true,
  "windows": {"is": true, "sata_disk": true, "e1000e": true, "probe_disk": true,
              "generation_id": "an-id"},
  "links": [{"address": "02:bb:0a:4d:00:02", "mtu": 1450}],
  "loose_cards": ["02:bb:0a:4d:00:03"],
  "forwards": ["a-forward"],
  "more_processors": [{"number": 1, "socket": 2, "core": 3, "thread": 4}],
  "more_memory": [{"number": 5, "slot": 6, "address": 7, "bytes": 8}],
  "disk_ports": ["", "aa"], "attached": ["aa"], "cpu_features": "1.0.ECX=5",
  "run": {"memory_bytes": 2048, "restarts": 9, "set_index": 10, "started_index": 11}})";

TEST(machine_shape, is_read_and_written_with_exactly_the_released_json_keys) {
  const auto shape = decode_shape(released_shape);
  ASSERT_TRUE(shape) << shape.error().message;
  EXPECT_EQ(encode(*shape), nlohmann::json::parse(released_shape).dump());
}

TEST(machine_shape, carries_a_pending_thaw) {
  auto shape = decode_shape(released_shape).value();
  EXPECT_FALSE(shape.owes_thaw);
  shape.owes_thaw = true;
  EXPECT_TRUE(decode_shape(encode(shape)).value().owes_thaw);
}

}  // namespace
}  // namespace blixard::vm
