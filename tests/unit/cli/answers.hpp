// Helpers for the formatting tests: they build sample answers from a node and render them as text
// or JSON.
#pragma once

#include <nlohmann/json.hpp>
#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/format.hpp"

namespace blixard::cli::test {

inline command_result result_from(const pb::Answer& a) {
  const auto bytes = a.SerializeAsString();
  return result_of(std::as_bytes(std::span(bytes)));
}

inline invocation command(const std::string& line) { return *parse_command(*split_words(line)); }

inline nlohmann::json shown(const pb::Answer& a, const std::string& line,
                            std::string_view id = {}) {
  const auto inv = command(line);
  return nlohmann::json::parse(render_json(result_from(a), &inv, id));
}

inline std::string text_of(const pb::Answer& a, const std::string& line) {
  return render_text(result_from(a), command(line));
}

inline pb::Answer good(std::uint64_t index = 91) {
  pb::Answer a;
  a.set_index(index);
  a.set_term(4);
  a.set_node(1);
  return a;
}

inline pb::Answer failed(errc code, std::uint64_t index = 0) {
  pb::Answer a;
  a.set_error(static_cast<std::uint32_t>(code));
  a.set_message("what happened");
  a.set_hint("what to do");
  a.set_index(index);
  a.set_term(index == 0 ? 0 : 4);
  return a;
}

inline pb::Vm sample_vm() {
  pb::Vm vm;
  vm.set_id(5);
  vm.mutable_spec()->set_name("web");
  vm.mutable_spec()->set_tenant("default");
  vm.mutable_spec()->set_vcpus(2);
  vm.mutable_spec()->set_memory_bytes(512 << 20);
  auto* label = vm.mutable_spec()->add_labels();
  label->set_key("tier");
  label->set_value("front");
  vm.set_generation(3);
  vm.set_node(2);
  vm.set_phase(pb::PHASE_RUNNING);
  vm.set_backend(pb::BACKEND_QEMU);
  vm.set_accelerator("tcg");
  vm.set_pid(4242);
  return vm;
}

}  // namespace blixard::cli::test
