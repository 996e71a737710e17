// Shared helpers for the state machine tests: they build log entries from commands, register nodes,
// create VMs and run queries.
#pragma once

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <string>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/node_name.hpp"
#include "messages/domain/principal.hpp"
#include "messages/errc.hpp"
#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/describe/annotate.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::state::testing {

/// Returns the feature level under test: the latest, unless BLIXARD_TEST_LEVEL selects another (1
/// is the level of release f3ebe34).
inline std::uint32_t tested_level() {
  const char* const level = std::getenv("BLIXARD_TEST_LEVEL");
  return level == nullptr ? limits::level : static_cast<std::uint32_t>(std::atoi(level));
}

/// Returns the expected text for the tested feature level: `released` at levels 0 and 1, otherwise
/// `today`.
inline std::string worded(const char* today, const char* released) {
  return tested_level() < codes_level ? released : today;
}

inline constexpr std::uint64_t MiB = limits::MiB;
inline constexpr std::uint64_t GiB = limits::GiB;

inline errc code_of(const pb::Answer& a) { return static_cast<errc>(a.error()); }

/// Parses a message in Protobuf text format.
template <class Message>
Message from_text(const std::string& text) {
  Message out;
  EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &out)) << text;
  return out;
}

/// Sets a report's reason both as text and as a code, so that members of every feature level can
/// read it.
inline void set_report_reason(pb::VmReport::One& to, describe::reason why) {
  to.set_reason(describe::sentence_for(why));
  *to.mutable_why() = std::move(why);
}

/// Returns the command or query as a router would pass it on: if it names no caller and the feature
/// level requires one, it is from a node that is never removed.
template <class Request>
Request with_caller(const machine& sm, Request request) {
  if (sm.inventory()->level < callers_level || !is_nameless(request.who())) return request;
  return principal::of_node(node_id{99}).signs(std::move(request));
}

/// A state machine that applies commands as log entries of term 1.
class fixture {
 public:
  machine sm;
  std::int64_t clock_ms = 1234;  // the proposer's time, for commands that have no timestamp

  applied_result apply_as_is(std::string_view bytes, entry_kind kind = entry_kind::normal) {
    return sm.apply(entry{term{1}, sm.applied_index().next(), kind, slice::copy_of(bytes)});
  }
  /// Adds a caller where the router would.
  applied_result apply_bytes(std::string_view bytes, entry_kind kind = entry_kind::normal) {
    pb::Command c;
    if (kind != entry_kind::normal || bytes.empty() || sm.inventory()->level < callers_level ||
        !c.ParseFromString(std::string{bytes}) || c.has_kv_put() || c.has_kv_puts() ||
        c.has_kv_cas() || c.has_kv_delete())
      return apply_as_is(bytes, kind);
    return apply_as_is(with_caller(sm, c).SerializeAsString());
  }
  applied_result apply(pb::Command c) {
    if (c.time_ms() == 0) c.set_time_ms(clock_ms);
    return apply_bytes(c.SerializeAsString());
  }

  pb::Answer run(const pb::Command& c) { return *apply(c).answer; }
  pb::Answer ask(const pb::Query& q) const { return sm.answer(with_caller(sm, q)); }

  // --- keys
  static pb::Command put_command(std::string key, std::string value) {
    pb::Command c;
    c.mutable_kv_put()->set_key(std::move(key));
    c.mutable_kv_put()->set_value(std::move(value));
    return c;
  }
  pb::Answer put(std::string key, std::string value) {
    return run(put_command(std::move(key), std::move(value)));
  }
  pb::Answer put_if(std::string key, std::string value, std::uint64_t version) {
    auto c = put_command(std::move(key), std::move(value));
    c.mutable_kv_put()->set_if_version_set(true);
    c.mutable_kv_put()->set_if_version(version);
    return run(c);
  }
  pb::Answer cas(std::string key, std::string expected, std::string value) {
    pb::Command c;
    c.mutable_kv_cas()->set_key(std::move(key));
    c.mutable_kv_cas()->set_expected(std::move(expected));
    c.mutable_kv_cas()->set_value(std::move(value));
    return run(c);
  }
  pb::Answer del(std::string key) {
    pb::Command c;
    c.mutable_kv_delete()->set_key(std::move(key));
    return run(c);
  }
  pb::Answer get(std::string key) const {
    pb::Query q;
    q.mutable_kv_get()->set_key(std::move(key));
    return ask(q);
  }

  // --- nodes
  static pb::Node node_of(std::uint64_t id, std::uint64_t vcpus = 8,
                          std::uint64_t memory = 8 * GiB) {
    pb::Node n;
    n.set_id(id);
    n.set_name(default_node_name(id));
    n.set_address("127.0.0.1:" + std::to_string(7000 + id));
    n.mutable_capacity()->set_vcpus(vcpus);
    n.mutable_capacity()->set_memory_bytes(memory);
    n.mutable_capacity()->set_disk_bytes(100 * GiB);
    n.add_backends(pb::BACKEND_QEMU);
    n.add_backends(pb::BACKEND_PROCESS);
    n.set_incarnation(1);
    n.set_version("0.1");
    return n;
  }
  pb::Answer register_node(const pb::Node& n) {
    pb::Command c;
    *c.mutable_node_register()->mutable_node() = n;
    return run(c);
  }
  pb::Answer register_node(std::uint64_t id, std::uint64_t incarnation = 1) {
    auto n = node_of(id);
    n.set_incarnation(incarnation);
    return register_node(n);
  }
  applied_result node_down(std::uint64_t id, std::uint64_t incarnation = 1) {
    pb::Command c;
    c.mutable_node_down()->set_node(id);
    c.mutable_node_down()->set_incarnation(incarnation);
    return apply(c);
  }
  pb::Answer cordon(std::uint64_t id, bool on = true) {
    pb::Command c;
    c.mutable_node_cordon()->set_node(id);
    c.mutable_node_cordon()->set_cordon(on);
    return run(c);
  }
  pb::Answer disk_full(std::uint64_t id, bool full = true, std::uint64_t incarnation = 1) {
    pb::Command c;
    c.mutable_node_disk()->set_node(id);
    c.mutable_node_disk()->set_incarnation(incarnation);
    c.mutable_node_disk()->set_full(full);
    return run(c);
  }
  pb::Node node(std::uint64_t id) const {
    pb::Query q;
    q.mutable_node_show()->set_id(id);
    const auto a = ask(q);
    return a.nodes().nodes_size() == 1 ? a.nodes().nodes(0) : pb::Node{};
  }

  // --- VMs
  static pb::VmSpec spec_of(std::string name) {
    pb::VmSpec s;
    s.set_name(std::move(name));
    return s;
  }
  static pb::Command create_command(const pb::VmSpec& spec, std::uint64_t decided = 0) {
    pb::Command c;
    *c.mutable_vm_create()->mutable_spec() = spec;
    c.mutable_vm_create()->mutable_decision()->set_node(decided);
    return c;
  }
  pb::Answer create(const pb::VmSpec& spec, std::uint64_t decided = 0) {
    return run(create_command(spec, decided));
  }
  pb::Answer create(std::string name, std::uint64_t decided = 0) {
    return create(spec_of(std::move(name)), decided);
  }
  pb::Answer act(std::string name, pb::VmActionKind what, bool force = false) {
    pb::Command c;
    c.mutable_vm_action()->set_name(std::move(name));
    c.mutable_vm_action()->set_action(what);
    c.mutable_vm_action()->set_force(force);
    return run(c);
  }
  /// Deletes a VM immediately, bypassing the trash.
  pb::Answer delete_now(std::string name) {
    pb::Command c;
    c.mutable_vm_action()->set_name(std::move(name));
    c.mutable_vm_action()->set_action(pb::VM_DELETE);
    c.mutable_vm_action()->set_now(true);
    return run(c);
  }
  pb::Answer place(std::uint64_t vm, std::uint64_t generation, std::uint64_t node) {
    pb::Command c;
    c.mutable_vm_place()->set_vm(vm);
    c.mutable_vm_place()->set_generation(generation);
    c.mutable_vm_place()->mutable_decision()->set_node(node);
    return run(c);
  }
  /// Builds a report for the VM's current generation. The caller can modify it before sending it.
  pb::VmReport::One vm_report_for(const std::string& name, pb::Phase phase) const {
    pb::VmReport::One one;
    const auto v = vm(name);
    one.set_vm(v.id());
    one.set_generation(v.generation());
    one.set_phase(phase);
    one.set_backend(pb::BACKEND_QEMU);
    if (phase == pb::PHASE_RUNNING) one.set_pid(4711);
    return one;
  }
  pb::Answer report(std::uint64_t node, const pb::VmReport::One& one) {
    pb::Command c;
    c.mutable_vm_report()->set_node(node);
    *c.mutable_vm_report()->add_vms() = one;
    return run(c);
  }
  /// Reports `phase` from the VM's node.
  pb::Answer observe(const std::string& name, pb::Phase phase) {
    return report(vm(name).node(), vm_report_for(name, phase));
  }
  /// Returns the VM as a query would show it, or an empty VM if it does not exist.
  pb::Vm vm(const std::string& name) const {
    const auto v = sm.vm("default", name);
    pb::Vm out = v ? *v : pb::Vm{};
    describe::annotate(out);
    return out;
  }
};

/// Stores values of the maximum size until the state is full. This needs almost no memory: all
/// entries share one buffer, in which only the key is overwritten.
inline void fill(machine& sm) {
  const auto name = [](int key) { return std::to_string(1'000'000 + key); };
  const auto put = fixture::put_command(name(0), std::string(limits::value_max_bytes, 'v'));
  const auto command = slice::copy_of(put.SerializeAsString());
  auto* const key_at = command.owner()->data() + command.text().find(name(0));
  errc done = errc::ok;
  for (int key = 0; done == errc::ok; ++key) {
    std::memcpy(key_at, name(key).data(), name(key).size());
    const auto out = sm.apply({term{1}, sm.applied_index().next(), entry_kind::normal, command});
    done = code_of(*out.answer);
  }
  ASSERT_EQ(done, errc::quota_exceeded);
}

}  // namespace blixard::state::testing
