// Tests the forms of `vm create` and `vm set` that need more than one request.
#include <gmock/gmock.h>

#include <functional>
#include <nlohmann/json.hpp>

#include "messages/domain/levels.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {
namespace {

using kind = task::step::kind;
using ::testing::HasSubstr;

constexpr std::uint64_t GiB = 1ULL << 30;

/// A fake node with one VM, `web1`.
struct vm_requests : ::testing::Test {
  pb::Vm web1;
  std::vector<pb::Command> commands;  // the commands received
  std::vector<operation_id> ids;      // their operation IDs
  invocation inv;

  vm_requests() {
    auto& spec = *web1.mutable_spec();
    spec.set_name("web1");
    spec.set_tenant("default");
    spec.set_vcpus(2);
    spec.set_memory_bytes(GiB);
    spec.set_disk_bytes(10 * GiB);
    spec.set_copies(2);
    spec.set_image("debian12");
    spec.add_nics()->set_network("lab");
    spec.mutable_nics(0)->set_address("10.88.0.9");
    spec.add_ports()->set_host(8080);
    spec.add_publish()->set_host(443);
    spec.mutable_placement()->set_anti_affinity_group("web");
    spec.mutable_first_boot()->set_hostname("alpha");
    spec.mutable_first_boot()->add_ssh_keys("ssh-ed25519 AAAA me");
    auto& label = *spec.add_labels();
    label.set_key("tier");
    label.set_value("web");
    web1.set_phase(pb::PHASE_RUNNING);
    web1.mutable_next()->set_copies(3);
  }

  pb::Answer answer(const request& r) {
    pb::Answer a;
    const auto refuse = [&](errc code, const std::string& why) {
      a.set_error(static_cast<std::uint32_t>(code));
      a.set_message(why);
      return a;
    };
    const auto size = static_cast<int>(r.body.size());
    if (r.kind == frame_kind::query || r.kind == frame_kind::local) {
      pb::Query q;
      EXPECT_TRUE(q.ParseFromArray(r.body.data(), size));
      if (q.has_vm_show() && q.vm_show().name() != "web1")
        return refuse(errc::not_found, "there is no VM");
      if (q.has_vm_show()) *a.mutable_vm() = web1;
      if (q.has_cluster_status()) a.mutable_status()->set_level(vm_set_disk_level);
      if (q.image_show() == "gone") return refuse(errc::not_found, "there is no image 'gone'");
      if (q.image_show() == "bigger")
        a.mutable_images()->add_items()->add_files()->set_disk_bytes(20 * GiB);
      return a;
    }
    auto& c = commands.emplace_back();
    EXPECT_TRUE(c.ParseFromArray(r.body.data(), size));
    ids.push_back({c.client(), c.seq()});
    if (c.has_vm_create() && c.vm_create().spec().image() == "gone")
      return refuse(errc::not_found, "there is no image 'gone'");
    if (c.has_vm_create() && c.vm_create().spec().name() == "web1")
      return refuse(errc::already_exists, "VM 'web1' exists");
    if (c.has_vm_create()) *a.mutable_vm()->mutable_spec() = c.vm_create().spec();
    if (c.has_vm_set()) *a.mutable_vm() = web1;
    return a;
  }

  command_result run(const std::string& line, const operation_id& op = {}) {
    inv = *parse_command(*split_words(line));
    task t(inv, op, 10'000);
    std::uint64_t now_ms = 1000;
    auto s = t.start({now_ms, 0});
    for (std::size_t which = 0; s.what != kind::finish; ++now_ms) {
      if (s.what == kind::wait) {
        s = t.on_timer({now_ms, 0});
        continue;
      }
      const auto bytes = answer(s.send.at(0)).SerializeAsString();
      s = t.on_reply(std::as_bytes(std::span(bytes)), {now_ms, 0}, which++);
    }
    return std::move(*s.result);
  }
  [[nodiscard]] const pb::VmSpec& created() const { return commands.back().vm_create().spec(); }
};

TEST_F(vm_requests, create_sends_the_start_order_with_the_operation_id) {
  ASSERT_TRUE(run("vm create web9 --after web1", {"me", 7}).ok());
  EXPECT_EQ(created().after(0), "web1");
  EXPECT_EQ(ids[0].client, "me");
}

TEST_F(vm_requests, like_copies_the_spec_of_another_vm) {
  ASSERT_TRUE(run("vm create web9 --like web1", {"me", 7}).ok());
  ASSERT_EQ(commands.size(), 1u);
  EXPECT_EQ(ids[0].client, "me") << "a retry is answered with the first result";
  const auto& spec = created();
  EXPECT_EQ(spec.name(), "web9");
  EXPECT_EQ(spec.memory_bytes(), GiB);
  EXPECT_EQ(spec.image(), "debian12");
  EXPECT_EQ(spec.copies(), 3u) << "changes pending until the next start are copied too";
  EXPECT_EQ(spec.labels(0).value(), "web");
  EXPECT_EQ(spec.placement().anti_affinity_group(), "web");
  EXPECT_EQ(spec.first_boot().ssh_keys_size(), 1);
  EXPECT_EQ(spec.nics(0).network(), "lab");
  // Settings that must be unique to one VM are not copied.
  EXPECT_EQ(spec.nics(0).address(), "");
  EXPECT_EQ(spec.first_boot().hostname(), "");
  EXPECT_EQ(spec.ports_size() + spec.publish_size(), 0);
}

TEST_F(vm_requests, flags_override_the_spec_copied_by_like) {
  ASSERT_TRUE(run("vm create web9 --like web1 --memory 2G --label tier=test --label x=1 --ip "
                  "10.88.0.10 --anti-affinity other --port 81:80 --replicas 1")
                  .ok());
  const auto& spec = created();
  EXPECT_EQ(spec.vcpus(), 2u);
  EXPECT_EQ(spec.memory_bytes(), 2 * GiB);
  ASSERT_EQ(spec.labels_size(), 2);
  EXPECT_EQ(spec.labels(0).value(), "test");
  EXPECT_EQ(spec.nics(0).network() + " " + spec.nics(0).address(), "lab 10.88.0.10");
  EXPECT_EQ(spec.placement().anti_affinity_group(), "other");
  EXPECT_EQ(spec.ports(0).host(), 81u);
  EXPECT_EQ(spec.copies(), 1u);
}

TEST_F(vm_requests, like_needs_another_image_if_the_original_is_unusable) {
  ASSERT_TRUE(run("vm create web9 --like web1 --image bigger").ok());
  EXPECT_EQ(created().disk_bytes(), 20 * GiB);
  web1.mutable_spec()->set_image("gone");
  EXPECT_THAT(run("vm create web9 --like web1").failure.hint, HasSubstr("--image IMAGE"));
  web1.mutable_spec()->set_image("backup-0123456789abcdef");
  EXPECT_THAT(run("vm create web9 --like web1").failure.message, HasSubstr("from a backup"));
  ASSERT_TRUE(run("vm create web9 --like web1 --image debian12").ok());
  EXPECT_EQ(created().disk_bytes(), 10 * GiB);
}

TEST_F(vm_requests, like_does_not_share_a_disk_image_file) {
  web1.mutable_spec()->mutable_qemu()->set_disk_image("/srv/web1.qcow2");
  EXPECT_THAT(run("vm create web9 --like web1").failure.message, HasSubstr("cannot be shared"));
  ASSERT_TRUE(run("vm create web9 --like web1 --disk-image /srv/web9.qcow2").ok());
  EXPECT_EQ(created().qemu().disk_image(), "/srv/web9.qcow2");
  EXPECT_EQ(run("vm create web9 --like nobody").failure.code, errc::not_found);
  web1.mutable_spec()->mutable_qemu()->clear_disk_image();
  web1.mutable_spec()->set_backend(pb::BACKEND_QEMU);
  EXPECT_THAT(run("vm create web9 --like web1 --command true").failure.message,
              HasSubstr("web1 runs in QEMU"));
}

TEST_F(vm_requests, a_snapshot_name_resolves_in_the_commands_tenant) {
  ASSERT_TRUE(run("vm create x --image db@before --tenant acme").ok());
  EXPECT_EQ(created().image(), "acme/db@before");
  ASSERT_TRUE(run("vm create x --image default/db@before --tenant acme").ok());
  EXPECT_EQ(created().image(), "db@before");
  ASSERT_TRUE(run("snapshot restore db db@before --tenant acme --discard --yes").ok());
  EXPECT_EQ(commands.back().snapshot_restore().image(), "acme/db@before");
  ASSERT_TRUE(run("snapshot delete db@before --tenant acme").ok());
  EXPECT_EQ(commands.back().image_delete(), "acme/db@before");
  EXPECT_EQ(run("snapshot restore acme/db@before --tenant other").failure.code,
            errc::invalid_argument);
}

TEST_F(vm_requests, if_missing_succeeds_when_a_matching_vm_exists) {
  EXPECT_EQ(run("vm create web1").failure.code, errc::already_exists);
  EXPECT_TRUE(run("vm create web1 --if-missing").ok());
  const auto same =
      run("vm create web1 --if-missing --memory 1G --image debian12 --label tier=web "
          "--disk 5G --network lab --replicas 3");
  EXPECT_TRUE(same.ok()) << same.failure.message;
  EXPECT_EQ(same.answer->vm().phase(), pb::PHASE_RUNNING);
  EXPECT_TRUE(run("vm create web2 --if-missing").ok()) << "a missing VM is created";
  EXPECT_EQ(created().name(), "web2");
  web1.mutable_spec()->set_image("gone");
  EXPECT_TRUE(run("vm create web1 --if-missing --image gone").ok())
      << "the VM exists, although its image was deleted";
  EXPECT_EQ(run("vm create web2 --if-missing --image gone").failure.message,
            "there is no image 'gone'");
}

TEST_F(vm_requests, if_missing_lists_the_differences_from_an_existing_vm) {
  auto r = run("vm create web1 --if-missing --memory 2G --vcpus 2 --label tier=db");
  EXPECT_EQ(r.failure.code, errc::already_exists);
  EXPECT_EQ(r.failure.message, "VM web1 already exists and differs in --memory, --label");
  EXPECT_EQ(r.failure.hint, "`vm set web1 --memory 2G --label tier=db` changes the VM to match");
  web1.mutable_spec()->mutable_first_boot()->set_user("me");
  EXPECT_THAT(run("vm create web1 --if-missing --user me --password-hash $6$x$y").failure.hint,
              HasSubstr("`vm set web1 --password-hash "));
  web1.mutable_spec()->mutable_qemu()->set_kernel("/k");
  EXPECT_EQ(run("vm create web1 --if-missing --kernel /k --initrd /i --backoff 9").failure.hint,
            "`vm set web1 --initrd /i --backoff 9 --kernel /k` changes the VM to match");
  r = run("vm create web1 --if-missing --image ubuntu");
  EXPECT_THAT(r.failure.message, HasSubstr("differs in --image"));
  EXPECT_EQ(r.failure.hint, "choose another name; `vm show web1` shows the existing VM");
  web1.set_desired(pb::DESIRED_DELETED);
  EXPECT_EQ(run("vm create web1 --if-missing").failure.code, errc::already_exists);
}

TEST_F(vm_requests, set_sends_the_operation_id) {
  EXPECT_TRUE(run("vm set web1 --publish 80:80", {"me", 8}).ok());
  EXPECT_EQ(ids.back().seq, 8u);
}

TEST_F(vm_requests, a_disk_size_is_in_the_same_entry_as_the_other_settings) {
  ASSERT_TRUE(run("vm set web1 --disk 30G --vcpus 4").ok());
  ASSERT_EQ(commands.size(), 1u);
  EXPECT_EQ(commands[0].vm_set().disk_bytes(), 30 * GiB);
  EXPECT_EQ(commands[0].vm_set().spec().vcpus(), 4u);
  EXPECT_EQ(required_level(inv), vm_set_disk_level) << "an older leader would ignore the size";
}

TEST_F(vm_requests, an_empty_kernel_removes_the_kernel) {
  ASSERT_TRUE(run("vm set web1 --kernel ''").ok());
  EXPECT_NE(commands.back().vm_set().without().qemu().kernel(), "");
  EXPECT_EQ(commands.back().vm_set().without().qemu().append(), "");
}

TEST_F(vm_requests, show_lists_changes_pending_until_the_next_start) {
  auto& next = *web1.mutable_next();
  next.add_nics()->set_network("lab");
  next.mutable_nics(0)->set_address("10.88.0.10");
  web1.add_nics()->set_network("lab");
  web1.mutable_nics(0)->set_address("10.88.0.9");
  const auto r = run("vm show web1");
  EXPECT_THAT(render_text(r, inv), HasSubstr("3 disk replicas, address 10.88.0.10 (lab) instead of "
                                             "10.88.0.9 (lab)\n"));
  const auto out = nlohmann::json::parse(render_json(r, &inv))["result"]["next_start"];
  EXPECT_EQ(out["copies"], 3);
  EXPECT_EQ(out["nics"][0]["address"], "10.88.0.10");
  EXPECT_FALSE(out.contains("copy_lag_seconds"));
}

TEST_F(vm_requests, hints_include_the_commands_tenant) {
  command_result r;
  r.failure = make_error(errc::invalid_state, "VM 'db' is stopped",
                         "`vm start db` first; `node list` has the nodes");
  const auto hint = [&](const std::string& line) {
    inv = *parse_command(*split_words(line));
    return render_failure(r, &inv);
  };
  EXPECT_THAT(hint("vm pause db --tenant acme"),
              HasSubstr("`vm start db --tenant acme` first; `node list` has the nodes"));
  EXPECT_THAT(hint("vm pause db"), HasSubstr("`vm start db` first"));
}

}  // namespace
}  // namespace blixard::cli
