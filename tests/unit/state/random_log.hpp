// Generates seeded random logs of commands for the property tests.
//
// There are few distinct names, keys, nodes and clients, so that commands often affect the same
// objects. The generations and IDs in commands are mostly current and sometimes stale. Some entries
// are garbage.
#pragma once

#include <google/protobuf/descriptor.h>
#include <google/protobuf/message.h>

#include <random>
#include <string>

#include "messages/domain/principal.hpp"
#include "messages/entry.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/rules/cluster/maintenance.hpp"
#include "runtime/state/tables/machine.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state::testing {

class random_log {
 public:
  explicit random_log(std::uint64_t seed) : random_(seed) {}

  /// Generates the next entry, based on the current state of `sm`.
  entry next(const machine& sm) {
    entry e;
    e.index = sm.applied_index().next();
    e.term = term{1 + e.index.value() / 50};
    const auto what = below(100);
    if (what == 0) {
      e.data = slice::copy_of(std::string(1 + below(20), static_cast<char>(below(256))));
    } else if (what == 1) {
      e.kind = entry_kind::conf;
      e.data = slice::copy_of(conf());
    } else if (what != 2) {
      e.data = slice::copy_of(attributed(sm, command(sm)).SerializeAsString());
    }
    return e;
  }

  std::uint64_t below(std::uint64_t n) { return random_() % n; }

 private:
  std::string name(const char* stem, std::uint64_t n) { return stem + std::to_string(below(n)); }

  std::string conf() {
    pb::NodeAddress who;
    who.set_node(1 + below(6));
    who.set_address(name("127.0.0.1:70", 10));
    pb::ConfChange change;
    if (below(3) == 0) {
      auto& one = *change.add_changes();
      one.set_op(pb::CONF_REMOVE);
      one.set_node(who.node());
      return change.SerializeAsString();
    }
    change.set_context(who.SerializeAsString());
    return change.SerializeAsString();
  }

  pb::Command command(const machine& sm) {
    pb::Command c;
    if (below(2) == 0) {
      c.set_client(name("client", 4));
      c.set_seq(1 + below(40));
    }
    c.set_time_ms(static_cast<std::int64_t>(below(1'000'000)));
    const auto what = below(32);
    if (what >= 30)
      warm_command(sm, c);
    else if (what >= 28)
      network_command(c);
    else if (what >= 25)
      below(4) == 0 ? pool_command(sm, c) : disk_command(c);
    else if (what >= 22)
      copies_command(sm, c);
    else if (what >= 20)
      any_command(c);
    else if (what < 5)
      key_command(c);
    else if (what < 9)
      create(*c.mutable_vm_create());
    else if (what < 12)
      action(*c.mutable_vm_action());
    else if (what < 14)
      place(sm, *c.mutable_vm_place());
    else if (what < 17)
      report(sm, *c.mutable_vm_report());
    else
      node_command(sm, c);
    return c;
  }

  /// Generates a command that adds, deletes or restores a memory snapshot, or creates a VM from
  /// one.
  void warm_command(const machine& sm, pb::Command& c) {
    const auto image = name("warm", 2);
    const auto vm = some_vm(sm);
    const auto what = below(8);
    if (what == 0) return c.set_image_delete(image);
    if (what == 1) {
      c.mutable_snapshot_restore()->set_vm(vm->spec().name());
      c.mutable_snapshot_restore()->set_discard(true);
      return c.mutable_snapshot_restore()->set_image(image);
    }
    if (what < 5) {
      c.mutable_vm_create()->set_cold(below(8) == 0);
      c.mutable_vm_create()->mutable_spec()->set_name(name("vm", 25));
      return c.mutable_vm_create()->mutable_spec()->set_image(image);
    }
    c.mutable_image_add()->set_node(1 + below(6));
    auto& taken = *c.mutable_image_add()->mutable_image();
    taken.set_name(image);
    taken.mutable_source()->set_vm_id(vm->id());
    taken.mutable_memory()->set_vcpus(1);
    taken.mutable_memory()->set_memory_bytes(GiB);
    taken.mutable_memory()->set_prepared(below(4) != 0);
    for (auto* file : {taken.add_files(), taken.add_memory_files(), taken.add_memory_files()}) {
      file->set_hash(id_of(below(4)) + id_of(0));
      file->set_bytes(GiB);
      file->set_disk_bytes(GiB);
      file->set_format("raw");
    }
  }

  /// Generates a command about the LAN "net0", which has few addresses, or about a service.
  void lan_command(pb::Command& c) {
    const auto what = below(7);
    if (what < 2) {
      auto& n =
          what == 0 ? *c.mutable_network_create() : *c.mutable_network_set()->mutable_network();
      n.set_name("net0");
      n.set_bridge("br0");
      n.set_subnet("192.0.2.0/24");
      n.set_gateway("192.0.2." + std::to_string(1 + below(12)));
      n.add_ranges("192.0.2.20-192.0.2.23");
      n.add_floating("192.0.2.30-192.0.2.31");
      if (what == 1) c.mutable_network_set()->add_fields(pb::Network::kGatewayFieldNumber);
    } else if (what == 2) {
      c.mutable_service_delete()->set_name(name("web", 3));
    } else {
      auto& service = what == 3 ? *c.mutable_service_set() : *c.mutable_service_create();
      service.set_name(name("web", 3));
      if (below(3) != 0) service.set_network("net0");
      service.add_selector()->set_key("app");
      service.add_ports()->set_host(static_cast<std::uint32_t>(8080 + below(3)));
      service.mutable_ports(0)->set_guest(80);
    }
  }

  void network_command(pb::Command& c) {
    if (below(3) == 0) return lan_command(c);
    const auto net = name("net", 4);
    if (below(4) == 0) return c.set_network_delete(net);
    if (below(4) == 0) return c.set_rule_delete(name("rule", 4));
    if (below(3) == 0) {
      c.mutable_rule_create()->set_name(name("rule", 4));
      if (below(2) == 0) c.mutable_rule_create()->set_network(net);
      return;
    }
    auto& n =
        below(3) == 0 ? *c.mutable_network_set()->mutable_network() : *c.mutable_network_create();
    n.set_name(below(4) == 0 ? "default" : net);
    n.set_subnet("10.88." + std::to_string(below(3)) + ".0/2" + std::to_string(7 + below(3)));
    if (c.has_network_set()) c.mutable_network_set()->add_fields(2 + 2 * below(3));
  }

  /// Generates a command about the pool "ssd", or a node's report on it.
  void pool_command(const machine& sm, pb::Command& c) {
    const auto what = below(8);
    const auto vm = some_vm(sm);
    const auto node = sm.node(node_id{vm->node()});
    if (what == 0) {
      c.mutable_pool_add()->set_name("ssd");
      c.mutable_pool_add()->set_directory("/mnt/ssd");
    } else if (what == 1) {
      c.mutable_pool_remove()->set_name("ssd");
    } else if (what < 5 || !node) {
      c.mutable_disk_move()->set_name(below(2) == 0 ? vm->spec().name() : name("disk", 5));
      c.mutable_disk_move()->set_pool(below(3) == 0 ? "default" : "ssd");
    } else {
      auto& report = *c.mutable_node_pools();
      report.set_node(node->id());
      report.set_incarnation(node->incarnation());
      *report.mutable_pools() = node->pools();
      if (node->pools().empty() || !node->pools(0).name().empty())
        report.add_pools();  // the default pool, whose size limits the node's capacity
      for (auto& pool : *report.mutable_pools()) pool.set_size_bytes(below(8) * 20 * GiB);
      for (const auto& disk : vm->disks()) {
        auto& replica = *report.add_replicas();
        replica.set_disk(disk.id());
        replica.set_pool(disk.pool());
      }
    }
  }

  void disk_command(pb::Command& c) {
    const auto what = below(13);
    const auto disk = name("vm", 25);  // a VM's own disk has the VM's name
    if (what == 8) {
      c.mutable_vm_undelete()->mutable_which()->set_name(disk);
      c.mutable_vm_undelete()->set_force(below(2) == 0);
    } else if (what == 11) {
      c.mutable_vm_rename()->set_name(disk);
      c.mutable_vm_rename()->set_new_name(name("vm", 25));
    } else if (what == 12) {
      c.set_stack(name("stack", 2));
      auto& object = *c.mutable_stack_adopt()->mutable_object();
      object.set_kind(below(2) == 0 ? pb::ObjectRef::VM : pb::ObjectRef::DISK);
      object.set_tenant("default");
      object.set_name(below(2) == 0 ? disk : name("disk", 5));
    } else if (what == 9) {
      c.mutable_trash_delete()->set_name(disk);
    } else if (what == 10) {
      c.mutable_disk_verify()->set_name(disk);
    } else if (what < 2) {
      c.mutable_disk_create()->set_name(name("disk", 5));
      c.mutable_disk_create()->set_bytes(below(4) * GiB);
    } else if (what < 5) {
      c.mutable_disk_attach()->set_name(below(2) == 0 ? disk : name("disk", 5));
      c.mutable_disk_attach()->set_vm(name("vm", 25));
    } else if (what == 5) {
      c.mutable_disk_detach()->set_name(disk);
    } else if (what == 6) {
      c.mutable_disk_set()->set_name(disk);
      c.mutable_disk_set()->set_bytes(below(4) * GiB);
    } else {
      c.mutable_disk_delete()->set_name(below(2) == 0 ? disk : name("disk", 5));
    }
  }

  /// Generates a migration request, or a replica change from a VM's node or from the leader. Some
  /// changes have a stale generation.
  void copies_command(const machine& sm, pb::Command& c) {
    const auto vm = some_vm(sm);
    const auto generation = vm->copies_generation() - (below(8) == 0 ? 1 : 0);
    if (below(8) == 0) {
      c.mutable_vm_move()->set_name(vm->spec().name());
      c.mutable_vm_move()->set_to(below(7));
    } else if (below(6) == 0) {
      auto& place = *c.mutable_copy_place();
      place.set_vm(vm->id());
      place.set_generation(generation);
      place.set_add(below(2) == 0 ? 0 : 1 + below(6));
      place.set_drop(below(2) == 0 ? 0 : 1 + below(6));
    } else {
      auto& change = *c.mutable_copies_change();
      change.set_vm(vm->id());
      change.set_node(vm->node());
      change.set_generation(generation);
      change.set_what(static_cast<pb::CopiesChange::What>(below(6)));
      change.set_copy(1 + below(6));
      change.add_stamped(1 + below(6));
    }
  }

  /// Puts stay without a caller, as routers leave them.
  static pb::Command attributed(const machine& sm, const pb::Command& c) {
    const bool needs_caller =
        sm.inventory()->level >= callers_level && !c.has_kv_put() && !c.has_kv_puts();
    return needs_caller ? principal::of_node(node_id{99}).signs(c) : c;
  }

  /// Generates a command of any type by reflection, so that new command types are covered too. The
  /// fields get small numbers and names that other commands also use.
  void any_command(pb::Command& c) {
    const auto& operations = *pb::Command::descriptor()->FindOneofByName("op");
    fill(c,
         *operations.field(
             static_cast<int>(below(static_cast<std::uint64_t>(operations.field_count())))),
         3);
    // A higher feature level would force this program to stop.
    if (c.has_cluster_level()) c.mutable_cluster_level()->set_level(limits::level);
  }

  void fill(google::protobuf::Message& m, const google::protobuf::FieldDescriptor& f, int depth) {
    using field = google::protobuf::FieldDescriptor;
    const auto& r = *m.GetReflection();
    const bool many = f.is_repeated();
    const auto number = below(8);
    switch (f.cpp_type()) {
      case field::CPPTYPE_MESSAGE: {
        auto& inner = many ? *r.AddMessage(&m, &f) : *r.MutableMessage(&m, &f);
        if (depth == 0) return;
        for (int i = 0; i < inner.GetDescriptor()->field_count(); ++i)
          if (below(2) == 0) fill(inner, *inner.GetDescriptor()->field(i), depth - 1);
        return;
      }
      case field::CPPTYPE_STRING: {
        const std::string text = f.type() == field::TYPE_BYTES ? id_of(below(40)) : name("vm", 25);
        return many ? r.AddString(&m, &f, text) : r.SetString(&m, &f, text);
      }
      case field::CPPTYPE_UINT64:
        return many ? r.AddUInt64(&m, &f, number) : r.SetUInt64(&m, &f, number);
      case field::CPPTYPE_UINT32: {
        const auto small = static_cast<std::uint32_t>(number);
        return many ? r.AddUInt32(&m, &f, small) : r.SetUInt32(&m, &f, small);
      }
      case field::CPPTYPE_BOOL:
        return many ? r.AddBool(&m, &f, number > 3) : r.SetBool(&m, &f, number > 3);
      default:
        return;
    }
  }

  void key_command(pb::Command& c) {
    const std::string key = name("key", 30);
    const auto what = below(4);
    if (what < 2) {
      c.mutable_kv_put()->set_key(key);
      c.mutable_kv_put()->set_value(std::string(below(300), 'v'));
      c.mutable_kv_put()->set_if_version_set(below(4) == 0);
    } else if (what == 2) {
      c.mutable_kv_cas()->set_key(key);
      c.mutable_kv_cas()->set_expected(std::string(below(3), 'v'));
      c.mutable_kv_cas()->set_value(std::string(below(3), 'v'));
    } else {
      c.mutable_kv_delete()->set_key(key);
    }
  }

  void create(pb::VmCreate& create) {
    auto& s = *create.mutable_spec();
    s.set_name(name("vm", 25));
    if (below(5) == 0) s.set_tenant("other");
    s.set_vcpus(static_cast<std::uint32_t>(below(4)));
    s.set_memory_bytes(below(4) * GiB);
    s.set_desired(below(4) == 0 ? pb::DESIRED_STOPPED : pb::DESIRED_RUNNING);
    auto& p = *s.mutable_placement();
    p.set_strategy(static_cast<pb::Strategy>(below(3)));
    if (below(4) == 0) p.set_anti_affinity_group("g");
    p.set_soft(below(2) == 0);
    if (below(8) == 0) p.set_node(1 + below(6));
    if (below(4) == 0) {
      auto& port = *s.add_ports();
      port.set_host(static_cast<std::uint32_t>(8080 + below(2)));
      port.set_guest(80);
    }
    create.mutable_decision()->set_node(below(7));
    if (below(3) == 0) s.set_disk_bytes(GiB);
    if (below(3) == 0) s.add_nics()->set_network(name("net", 4));
    if (!s.nics().empty()) s.mutable_first_boot();  // on a LAN, only such a VM gets an address
    create.set_uuid(id_of(below(40)));
    create.set_disk_id(id_of(below(40)));
  }

  static std::string id_of(std::uint64_t n) { return std::string(16, static_cast<char>('0' + n)); }

  void action(pb::VmAction& action) {
    action.set_name(name("vm", 25));
    action.set_action(static_cast<pb::VmActionKind>(below(8)));  // includes one invalid value
    action.set_force(below(4) == 0);
    action.set_accept_loss(below(4) == 0);
    action.set_keep_disks(below(3) == 0);
    action.set_discard_memory(action.force());
  }

  std::shared_ptr<const pb::Vm> some_vm(const machine& sm) {
    const auto vm = sm.vm("default", name("vm", 25));
    return vm ? vm : std::make_shared<const pb::Vm>();
  }

  void place(const machine& sm, pb::VmPlace& place) {
    const auto waiting = sm.pending_vms(nullptr, 8);
    const auto vm = waiting.empty() ? some_vm(sm) : waiting[below(waiting.size())];
    place.set_vm(vm->id());
    place.set_generation(vm->generation() - (below(8) == 0 ? 1 : 0));
    place.mutable_decision()->set_node(below(7));
  }

  void report(const machine& sm, pb::VmReport& report) {
    for (int i = 0; i < 3; ++i) {
      const auto vm = some_vm(sm);
      report.set_node(vm->node());
      auto& one = *report.add_vms();
      one.set_vm(vm->id());
      one.set_generation(vm->generation() - (below(8) == 0 ? 1 : 0));
      one.set_phase(static_cast<pb::Phase>(below(9)));
      one.set_pid(below(100));
      one.set_missing_addresses(static_cast<pb::MissingAddresses>(one.pid() % 3));
      one.set_gave_up(below(10) == 0);
      one.set_gone(below(2) == 0);
      one.set_untouched(below(2) == 0);
      one.set_finished(below(10) == 0);
      if (one.pid() % 2 == 0) one.set_backend(pb::BACKEND_QEMU);
      if (vm->has_warm() && one.pid() % 3 != 0) {
        one.mutable_warm()->set_planned_index(vm->warm().planned_index());
        one.mutable_warm()->set_warm(one.pid() % 3 == 1);
      }
      if (one.pid() < 8)
        one.mutable_memory()->set_step(static_cast<pb::MemoryReport::Step>(one.pid()));
    }
  }

  void files_command(pb::Command& c) {
    const auto what = below(8);
    if (what < 2) {
      c.mutable_cluster_level()->set_level(testing::tested_level());
      for (std::uint64_t id = 1; id <= 6; ++id) c.mutable_cluster_level()->add_vouched(id);
    } else if (what < 5) {
      c.mutable_disk_remove()->set_node(below(7));
      c.mutable_disk_remove()->set_id(id_of(below(40)));
    } else {
      auto& files = *c.mutable_node_files();
      files.set_node(1 + below(6));
      files.set_incarnation(1 + below(3));
      for (int i = 0; i < 10; ++i) {
        auto& kept = *files.add_kept();
        kept.set_id(id_of(below(40)));
        kept.set_vm(name("vm", 25));
        files.add_removed(id_of(below(40)));
      }
    }
  }

  /// Generates a command about a maintenance, or about notifications.
  void operations_command(const machine& sm, pb::Command& c) {
    const auto what = below(8);
    if (what == 0) {
      c.mutable_maintenance_start()->add_nodes(1 + below(6));
      c.mutable_maintenance_start()->set_resume(below(3) == 0);
    } else if (what < 4) {
      const auto* running = running_maintenance(sm.contents());
      c.mutable_maintenance_update()->set_step_index(running ? running->step_index() : 1);
      if (below(8) == 0) c.mutable_maintenance_update()->mutable_failure();
    } else if (what == 4 && below(4) == 0) {
      c.mutable_notify_set()->set_name(name("vm", 25));
      c.mutable_notify_set()->add_fields(1 + static_cast<std::uint32_t>(below(33)));
    } else if (what == 4) {
      c.mutable_notify_create()->set_name(name("vm", 25));
      c.mutable_notify_create()->set_url("http://hook");
    } else {
      auto& alert = *c.mutable_alerts_change()->add_alerts();
      alert.set_key(name("problem", 3));
      alert.set_resolved(below(2) == 0);
    }
  }

  void node_command(const machine& sm, pb::Command& c) {
    const auto id = 1 + below(6);
    const auto what = below(8);
    if (below(4) == 0) return files_command(c);
    if (below(5) == 0) return operations_command(sm, c);
    if (what < 4) {
      auto n = fixture::node_of(id, 4 + below(8));
      n.set_incarnation(1 + below(3));
      n.set_level(limits::level);
      n.set_has_maintenance_hook(true);
      *c.mutable_node_register()->mutable_node() = n;
    } else if (what < 6) {
      c.mutable_node_cordon()->set_node(id);
      c.mutable_node_cordon()->set_cordon(below(3) == 0);
    } else if (what == 6) {
      c.mutable_node_down()->set_node(id);
      c.mutable_node_down()->set_incarnation(1 + below(3));
    } else {
      c.mutable_node_disk()->set_node(id);
      c.mutable_node_disk()->set_incarnation(1 + below(3));
      c.mutable_node_disk()->set_full(below(3) == 0);
    }
  }

  std::mt19937_64 random_;
};

}  // namespace blixard::state::testing
