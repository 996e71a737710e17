// Tests the parts of a live migration: how the target rebuilds the source's machine, which node may
// send a VM's memory, and the channel that carries the memory between two nodes.
#include <gmock/gmock.h>
#include <sys/socket.h>

#include <future>

#include "messages/schema/cluster.pb.h"
#include "runtime/vm/migration/memory_channel.hpp"
#include "runtime/vm/migration/migration_request.hpp"
#include "runtime/vm/migration/migration_source_hook.hpp"
#include "runtime/vm/qemu/qemu.hpp"
#include "tests/unit/disks/remote_node.hpp"

namespace blixard::vm {
namespace {

using ::testing::Contains;
using ::testing::HasSubstr;
using ::testing::IsSupersetOf;

qemu_request target_request() {
  qemu_request r;
  r.binary = "qemu-system-x86_64";
  r.accelerator = "tcg";
  r.uuid = "00000000-0000-4000-8000-000000000001";
  r.memory_bytes = 256 * limits::MiB;
  r.kernel = "/here/vmlinuz";
  r.links = {{"02:bb:0a:4d:00:02", 1450}};
  r.disks = {{"/here/own/data", {}, {}}, {"/here/aa/data", "data", "aa"}};
  return r;
}

machine_shape source_shape() {
  auto shape = shape_of(target_request());
  shape.machine = "pc-q35-7.1";
  shape.cpu = "Nehalem,enforce";
  shape.vcpus_max = 4;
  shape.memory_max_bytes = limits::GiB;
  shape.more_processors = {{.number = 1, .socket = 0, .core = 1, .thread = 0}};
  shape.more_memory = {{.number = 256, .slot = 0, .address = 1ULL << 32U, .bytes = 1U << 27U}};
  shape.disk_ports = {"", "", "aa"};
  return shape;
}

TEST(machine_shape, the_target_has_the_sources_machine_and_hot_plugged_devices_but_local_paths) {
  auto r = target_request();
  ASSERT_TRUE(apply_shape(r, decode_shape(encode(source_shape())).value()));
  const auto argv = qemu_argv(r).value();
  EXPECT_THAT(argv, IsSupersetOf({"pc-q35-7.1", "Nehalem,enforce", "1,maxcpus=4", "-S", "-incoming",
                                  "size=256M,slots=16,maxmem=1024M", "/here/vmlinuz",
                                  "Nehalem-x86_64-cpu,id=cpu1,socket-id=0,core-id=1,thread-id=0",
                                  "memory-backend-ram,id=memory256,size=134217728",
                                  "pc-dimm,id=dimm256,memdev=memory256,slot=0,addr=4294967296",
                                  "virtio-blk-pci,drive=daa,id=disk-daa,bus=port2,serial=data"}));
  EXPECT_THAT(argv, Contains(HasSubstr("pcie-root-port")).Times(3));
}

TEST(machine_shape, mismatches_that_qemu_would_not_detect_are_rejected) {
  const auto refusal = [](const std::function<void(qemu_request&)>& change) {
    auto r = target_request();
    change(r);
    const auto taken = apply_shape(r, source_shape());
    return taken ? std::string{} : taken.error().message;
  };
  EXPECT_THAT(refusal([](auto& r) { r.uuid.back() = '2'; }), HasSubstr("UUID"));
  EXPECT_THAT(refusal([](auto& r) { r.accelerator = "kvm"; }), HasSubstr("this node uses KVM"));
  EXPECT_THAT(refusal([](auto& r) { r.links[0].mtu = 1420; }), HasSubstr("with MTU 1420"));
  EXPECT_THAT(refusal([](auto& r) { r.links[0].address.back() = '3'; }), HasSubstr(":00:03"));
  EXPECT_THAT(refusal([](auto& r) { r.seed = "/here/seed.iso"; }),
              HasSubstr("boot source differs"));
  EXPECT_THAT(refusal([](auto& r) { r.disks.pop_back(); }), HasSubstr("disks"));
}

TEST(machine_shape, processors_are_compared_by_their_features_not_by_their_names) {
  const auto with = [](const std::string& registers) {
    auto shape = source_shape();
    shape.cpu_features = cpu_features_in("[" + registers + "]");
    return shape;
  };
  const std::string one = R"({"cpuid-input-eax": 1, "cpuid-register": "ECX", "features": 5})";
  const std::string none = R"({"cpuid-input-eax": 7, "cpuid-register": "EBX", "features": 0})";
  const std::string more = R"({"cpuid-input-eax": 7, "cpuid-register": "EBX", "features": 32})";
  EXPECT_TRUE(check_same_processor(with(one), with(none + "," + one)))
      << "a newer QEMU lists more registers";
  const std::string topology =
      R"({"cpuid-input-eax": 1, "cpuid-register": "EDX", "features": 268435456},
         {"cpuid-input-eax": 2147483649, "cpuid-register": "ECX", "features": 2})";
  EXPECT_TRUE(check_same_processor(with(one), with(one + "," + topology)))
      << "a newer QEMU lists HT and CMP_LEG";
  EXPECT_EQ(check_same_processor(with(one + "," + more), with(one + "," + none)).error().message,
            "the processor model Nehalem has different features on this node");
}

TEST(machine_shape, another_node_cannot_inject_qemu_options) {
  const auto is_accepted = [](const std::function<void(machine_shape&)>& change) {
    auto shape = source_shape();
    change(shape);
    return decode_shape(encode(shape)).has_value();
  };
  EXPECT_FALSE(is_accepted([](auto& s) { s.machine = "pc-q35-7.2,dumpdtb=file"; }));
  EXPECT_FALSE(is_accepted([](auto& s) { s.machine = "none"; }));
  EXPECT_FALSE(is_accepted([](auto& s) { s.cpu = "max -device x"; }));
  EXPECT_TRUE(is_accepted([](auto& s) { s.disk_ports.resize(256); }));
  EXPECT_FALSE(is_accepted([](auto& s) { s.disk_ports.resize(257); }));
  EXPECT_FALSE(decode_shape(R"({"vcpus": "many"})"));
}

TEST(live_migration, accepts_requests_only_from_the_vms_node_and_for_the_current_attempt) {
  pb::Vm vm;
  vm.set_node(1);
  vm.set_generation(7);
  vm.set_move_to(2);
  vm.mutable_moving()->set_live(true);
  const auto answer = [&](std::uint64_t from, std::uint64_t generation, const pb::Vm* known) {
    const migration_request asked{.vm = 5, .generation = generation, .shape = R"({"a": 1})"};
    EXPECT_EQ(decode_migration_request(encode(asked)).value(), asked);
    const auto allowed = authorize_migration_request(node_id{from}, asked, known);
    return allowed ? errc::ok : allowed.error().code;
  };
  EXPECT_EQ(answer(1, 7, &vm), errc::ok);
  EXPECT_EQ(answer(3, 7, &vm), errc::permission_denied);
  EXPECT_EQ(answer(1, 6, &vm), errc::conflict);
  EXPECT_EQ(answer(1, 8, &vm), errc::unavailable);
  EXPECT_EQ(answer(1, 7, nullptr), errc::unavailable);
  EXPECT_FALSE(decode_migration_request("boot 5 7"));
}

TEST(live_migration, reports_why_a_running_vm_cannot_be_migrated) {
  launch_plan plan;
  guard_state state;
  const auto why = [&] { return why_not_migratable(plan, state).code(); };
  EXPECT_EQ(why(), pb::Why::RUN_IS_PROCESS);
  plan.backend = backend_kind::qemu;
  EXPECT_EQ(why(), pb::Why::NOTHING);
  state.disks = {"aa"};
  EXPECT_EQ(why(), pb::Why::RUN_NOT_COPIED);
  plan.copied.directories = {"disks/aa"};
  plan.forwards = {text_of_forward({8080, 80})};
  EXPECT_EQ(why(), pb::Why::RUN_HAS_FORWARDS);
}

/// Node 1 sends requests to node 2. Node 2 replies to "no" with an error and never replies to
/// "wait".
class two_channels : public ::testing::Test {
 protected:
  using result = std::pair<memory_response, unique_fd>;

  std::future<result> submit(std::string text, node_id to = node_id{2}) {
    const auto reply = std::make_shared<std::promise<result>>();
    caller_.submit({disks::test::cluster, to, node_.address(), std::move(text), true},
                   [reply](memory_response a, unique_fd fd) {
                     reply->set_value({std::move(a), std::move(fd)});
                   });
    return reply->get_future();
  }
  void answer(const memory_request& q) {
    if (q.text == "no") return q.answer(tl::unexpected(make_error(errc::conflict, "not now")), {});
    if (q.text == "wait") return;
    q.answer(to_string(q.from) + " asks " + std::to_string(q.text.size()),
             [this](unique_fd fd) { far_end_.set_value(std::move(fd)); });
  }

  std::promise<unique_fd> far_end_;
  memory_channel caller_{{.self = node_id{1}, .tls = {}, .on_request = {}}};
  memory_channel server_{{node_id{2}, {}, [this](const memory_request& q) { answer(q); }}};
  disks::test::remote_node node_{
      node_id{2}, [this](node_id from, auto stream) { server_.serve(from, std::move(stream)); }};
};

TEST_F(two_channels, memory_can_be_sent_after_a_request_of_maximum_size) {
  const auto [reply, near_end] = submit(std::string(memory_channel::text_max_bytes, 'q')).get();
  EXPECT_EQ(reply.value(), "1 asks 65536");
  const auto far_end = far_end_.get_future().get();
  ASSERT_EQ(::send(near_end.get(), "m", 1, 0), 1);
  pollfd readable{far_end.get(), POLLIN, 0};
  ASSERT_EQ(::poll(&readable, 1, 60'000), 1);
  char byte = 0;
  EXPECT_EQ(::recv(far_end.get(), &byte, 1, 0), 1);
  EXPECT_EQ(byte, 'm');
}

TEST_F(two_channels, a_rejection_keeps_its_error_code_and_a_wrong_node_id_is_rejected) {
  const auto refused = submit("no").get();
  EXPECT_EQ(refused.first.error().code, errc::conflict);
  EXPECT_EQ(refused.first.error().message, "not now");
  EXPECT_FALSE(refused.second);
  EXPECT_EQ(submit("yes", node_id{3}).get().first.error().message, "this is node 2, not node 3");
}

TEST_F(two_channels, connections_are_limited_and_can_be_closed_per_peer) {
  std::vector<std::future<result>> waiting(memory_channel::connections_max);
  for (auto& one : waiting) one = submit("wait");
  EXPECT_THAT(submit("yes").get().first.error().message, HasSubstr("too many VMs in parallel"));
  caller_.close_connections_of(node_id{2});
  for (auto& one : waiting) EXPECT_EQ(one.get().first.error().code, errc::connection_lost);
}

}  // namespace
}  // namespace blixard::vm
