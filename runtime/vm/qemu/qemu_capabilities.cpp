#include "runtime/vm/qemu/qemu_capabilities.hpp"

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <functional>
#include <iterator>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <ranges>
#include <set>
#include <sstream>
#include <utility>

#include "messages/machines.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/process.hpp"
#include "runtime/vm/qemu/qemu.hpp"

namespace blixard::vm {
namespace {

/// CPU models, best first. Each name includes its version, because an unversioned name means
/// different models on microvm and q35. Versions with Spectre mitigations are preferred, and so are
/// those without TSX, where there are any. An AMD host also supports some Intel models, but never
/// the reverse.
constexpr auto cpu_ladder = std::to_array<std::string_view>({"EPYC-Turin-v1",
                                                             "EPYC-Genoa-v1",
                                                             "EPYC-Milan-v2",
                                                             "EPYC-Milan-v1",
                                                             "EPYC-Rome-v4",
                                                             "EPYC-Rome-v2",
                                                             "EPYC-v3",
                                                             "EPYC-v2",
                                                             "EPYC-v1",
                                                             "GraniteRapids-v2",
                                                             "GraniteRapids-v1",
                                                             "SapphireRapids-v3",
                                                             "SapphireRapids-v2",
                                                             "SapphireRapids-v1",
                                                             "SierraForest-v2",
                                                             "SierraForest-v1",
                                                             "Icelake-Server-v6",
                                                             "Icelake-Server-v3",
                                                             "Cooperlake-v2",
                                                             "Cascadelake-Server-v5",
                                                             "Cascadelake-Server-v3",
                                                             "Skylake-Server-v5",
                                                             "Skylake-Server-v3",
                                                             "Skylake-Client-v4",
                                                             "Skylake-Client-v3",
                                                             "Broadwell-v4",
                                                             "Haswell-v4",
                                                             "Haswell-v2",
                                                             "IvyBridge-v2",
                                                             "SandyBridge-v2",
                                                             "SandyBridge-v1",
                                                             "Westmere-v2",
                                                             "Westmere-v1",
                                                             "Nehalem-v1"});

/// The features with which a guest mitigates Spectre, Speculative Store Bypass and MDS, on Intel
/// and then on AMD. They depend on the host's microcode, so most named models lack them.
constexpr auto mitigation_flags =
    std::to_array<const char*>({"spec-ctrl", "stibp", "ssbd", "md-clear", "ibpb", "ibrs",
                                "amd-stibp", "amd-ssbd", "virt-ssbd", "auto-ibrs"});
/// These tell a guest which slow mitigations it can do without. KVM also offers some on AMD, where
/// Windows then fails to boot.
constexpr auto intel_mitigation_flags =
    std::to_array<const char*>({"arch-capabilities", "rdctl-no", "ibrs-all", "skip-l1dfl-vmentry",
                                "mds-no", "pschange-mc-no", "sbdr-ssdp-no", "fbsdp-no", "psdp-no",
                                "pbrsb-no", "gds-no", "rfds-no", "bhi-ctrl", "bhi-no", "its-no"});

constexpr auto notable_features = std::to_array<std::string_view>(
    {"aes",     "pclmulqdq",   "sha_ni",      "vaes",         "vpclmulqdq", "gfni",
     "avx",     "avx2",        "fma",         "bmi2",         "adx",        "avx_vnni",
     "avx512f", "avx512_vnni", "avx512_bf16", "avx512_fp16",  "amx_tile",   "erms",
     "fsrm",    "pcid",        "invpcid",     "ibrs_enhanced"});

constexpr std::string_view q35_prefix = "pc-q35-";
constexpr std::size_t types_max = 24;  // eight years of QEMU releases
constexpr std::string_view bits_option = ",phys-bits=";
/// CPU options for emulation. The models that QEMU emulates completely predate RDRAND, so a guest
/// would wait for entropy. They are also Intel models, so a guest would enable Meltdown
/// mitigations, which are unnecessary under emulation and make system calls five times slower.
/// These options add RDRAND and make the CPU identify itself like QEMU's `max` model.
constexpr std::string_view when_emulated =
    ",rdrand=on,vendor=AuthenticAMD,family=15,model=107,stepping=1";

/// Parses a name such as "pc-q35-7.2". Returns nullopt for other machines and distribution
/// variants.
std::optional<std::pair<unsigned, unsigned>> q35_version(std::string_view name) {
  if (!name.starts_with(q35_prefix)) return std::nullopt;
  const char* const end = name.data() + name.size();
  std::pair<unsigned, unsigned> out;
  const auto major = std::from_chars(name.data() + q35_prefix.size(), end, out.first);
  if (major.ec != std::errc{} || major.ptr == end || *major.ptr != '.') return std::nullopt;
  const auto minor = std::from_chars(major.ptr + 1, end, out.second);
  if (minor.ec != std::errc{} || minor.ptr != end) return std::nullopt;
  return out;
}

bool is_offered(const std::vector<std::string>& names, const std::string& name) {
  return std::ranges::find(names, name) != names.end();
}

bool is_tsx_feature(const nlohmann::json& name) {
  return name.is_string() && std::ranges::contains(tsx_features, name.get<std::string>());
}

/// Returns the options of -cpu that turn the features off.
std::string options_without(const auto& features) {
  std::string out;
  for (const auto& feature : features) out += ",-" + escape_option(std::string{feature});
  return out;
}

/// QEMU lists the features that a model needs with one vCPU. With several, QEMU 10 also needs
/// `cmp-legacy` from an AMD host, which a nested host may lack.
bool lacks_features_for_two_vcpus(const std::string& binary, const std::string& model) {
  return run_program(
             {binary, "-M", "q35", "-accel", "kvm", "-cpu", model + ",enforce", "-smp", "2", "-m",
              "16", "-S", "-nodefaults", "-no-user-config", "-display", "none", "-qmp", "stdio"},
             {.input = R"({"execute": "qmp_capabilities"} {"execute": "quit"})",
              .limit = std::chrono::seconds{30}})
             .output.find("doesn't support requested features") != std::string::npos;
}

/// Returns the words after the colon of the first line of /proc/cpuinfo that has the key.
std::vector<std::string> words_in(std::string_view cpuinfo, std::string_view key) {
  const auto at = cpuinfo.find(':', cpuinfo.find(key));
  if (at == std::string_view::npos) return {};
  std::istringstream line{std::string{cpuinfo.substr(at + 1, cpuinfo.find('\n', at) - at)}};
  return {std::istream_iterator<std::string>{line}, {}};
}

/// Returns the argument after `option`, or an empty string if the option is absent.
std::string_view value_of_option(const std::vector<std::string>& argv, std::string_view option) {
  const auto it = std::ranges::find(argv, option);
  return argv.end() - it < 2 ? std::string_view{} : it[1];
}

}  // namespace

qemu_capabilities parse_capabilities(std::string_view answers) {
  std::set<std::string, std::less<>> whole;
  std::set<std::string, std::less<>> whole_without_tsx;
  bool is_intel = false;
  std::map<std::pair<unsigned, unsigned>, std::string, std::greater<>> types;
  qemu_capabilities out;
  std::istringstream lines{std::string{answers}};
  for (std::string line; std::getline(lines, line);) {
    const auto answer = nlohmann::json::parse(line, nullptr, false);
    if (const nlohmann::json::json_pointer at{"/return/model/props"}; answer.contains(at)) {
      const auto has = [&](std::string_view flag) {
        return answer.at(at).contains(flag) && answer.at(at).at(flag) == true;
      };
      const auto add_present = [&](const auto& flags) {
        for (const auto flag : flags)
          if (has(flag)) out.cpu_flags.emplace_back(flag);
      };
      is_intel = !has("sse4a");  // every AMD processor since 2007 has it, and none of Intel's
      add_present(mitigation_flags);
      if (is_intel) add_present(intel_mitigation_flags);
      add_present(cryptography_flags);
    }
    if (!answer.contains("return") || !answer["return"].is_array()) continue;
    for (const auto& item : answer["return"]) {
      if (!item.contains("name") || !item["name"].is_string()) continue;
      const auto name = item["name"].get<std::string>();
      if (const auto lacking = item.find("unavailable-features"); lacking != item.end()) {
        if (lacking->empty()) whole.insert(name);
        if (std::ranges::all_of(*lacking, is_tsx_feature)) whole_without_tsx.insert(name);
      }
      if (const auto version = q35_version(name)) types.emplace(*version, name);
    }
  }
  out.has_queue_reset = !types.empty() && types.begin()->first >= std::pair{7U, 2U};
  out.has_safe_io_threads = !types.empty() && types.begin()->first >= std::pair{9U, 0U};
  for (const auto model : cpu_ladder) {
    if (whole.contains(model)) out.cpus.emplace_back(model);
    if (is_intel && whole_without_tsx.contains(model)) out.cpus_without_tsx.emplace_back(model);
  }
  for (const auto& each : types)
    if (out.types.size() < types_max) out.types.push_back(each.second);
  return out;
}

qemu_capabilities query_capabilities(const std::string& binary, const std::string& accelerator) {
  std::string commands;
  for (const char* what : {"qmp_capabilities", "query-cpu-definitions", "query-machines"})
    commands += nlohmann::json{{"execute", what}}.dump() + "\n";
  if (accelerator == "kvm")
    commands += R"({"execute": "query-cpu-model-expansion",)"
                R"( "arguments": {"type": "full", "model": {"name": "host"}}})"
                "\n";
  commands += R"({"execute": "quit"})"
              "\n";
  auto out =
      parse_capabilities(run_program({binary, "-M", "none", "-accel", accelerator, "-nodefaults",
                                      "-no-user-config", "-display", "none", "-qmp", "stdio"},
                                     {.input = commands, .limit = std::chrono::seconds{30}})
                             .output);
  if (accelerator != "kvm") return out;
  const auto drop_failing = [&](std::vector<std::string>& models, const std::string& options) {
    while (!models.empty() && lacks_features_for_two_vcpus(binary, models.front() + options))
      models.erase(models.begin());
  };
  drop_failing(out.cpus, {});
  drop_failing(out.cpus_without_tsx, options_without(tsx_features));
  return out;
}

std::string vendor_in(std::string_view cpuinfo) {
  const auto words = words_in(cpuinfo, "vendor_id");
  return words.empty() ? std::string{} : words.front();
}

std::vector<std::string> notable_features_in(std::string_view cpuinfo) {
  auto out = words_in(cpuinfo, "\nflags");
  std::erase_if(out,
                [](const auto& flag) { return !std::ranges::contains(notable_features, flag); });
  return out;
}

unsigned choose_machine(const pb::Vm& vm, const qemu_capabilities& offer, qemu_request& r) {
  const auto& machine = vm.machine();
  if (!is_microvm(r) && is_offered(offer.types, machine.type())) r.machine = machine.type();
  const bool is_named = !machine.cpu().empty() && machine.cpu() == vm.spec().cpu();
  const auto& models = machine.cpu_without().empty() ? offer.cpus : offer.cpus_without_tsx;
  const bool is_supported = is_named || is_offered(models, machine.cpu());
  if (!is_supported && (machine.cpu().empty() || offer.cpus.empty())) return offer.address_bits;
  const auto bits = std::min(machine.address_bits(), offer.address_bits);
  // Without `enforce`, QEMU would silently drop features that the host lacks.
  r.cpu = escape_option(is_supported ? machine.cpu() : offer.cpus.front()) + ",enforce";
  if (is_supported) r.cpu += options_without(machine.cpu_without());
  for (const auto& flag : machine.cpu_flags())
    if (is_offered(offer.cpu_flags, flag)) r.cpu += ",+" + flag;
  if (r.accelerator == "tcg") r.cpu += when_emulated;
  r.cpu += std::string{bits_option} + std::to_string(bits);
  return bits;
}

pb::Machine machine_in(const std::vector<std::string>& argv) {
  pb::Machine out;
  const auto machine = value_of_option(argv, "-machine");
  const auto type = machine.substr(0, machine.find(','));
  if (type == microvm_type || q35_version(type)) out.set_type(std::string{type});
  const auto cpu = value_of_option(argv, "-cpu");
  const auto at = cpu.find(bits_option);
  if (at == std::string_view::npos) return out;  // the guest has the host's CPU
  unsigned bits = 0;
  std::from_chars(cpu.data() + at + bits_option.size(), cpu.data() + cpu.size(), bits);
  out.set_cpu(std::string{cpu.substr(0, cpu.find(','))});
  out.set_address_bits(bits);
  for (const auto part : std::views::split(cpu, ',')) {
    const std::string_view option{part};
    if (option.starts_with('+')) out.add_cpu_flags(std::string{option.substr(1)});
    if (option.starts_with('-')) out.add_cpu_without(std::string{option.substr(1)});
  }
  return out;
}

}  // namespace blixard::vm
