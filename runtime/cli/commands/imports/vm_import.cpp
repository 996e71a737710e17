// `vm import`: converts a VM from another hypervisor (runtime/imports) into a VM of this cluster,
// using the same steps as a restore (vm_from_files.hpp). The command first prints a report; with
// --check it stops there.
//
// Repeating the command resumes an interrupted upload, except over HTTP (import_body.hpp).
#include "runtime/cli/commands/imports/vm_import.hpp"

#include <algorithm>
#include <array>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/domain/levels.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/upload.hpp"
#include "runtime/cli/commands/data/vm_from_files.hpp"
#include "runtime/cli/commands/imports/import_body.hpp"
#include "runtime/cli/commands/imports/import_plan.hpp"
#include "runtime/cli/commands/vm/vm_flags.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/imports/text.hpp"

namespace blixard::cli {
namespace {

constexpr std::array import_args{
    arg_spec{.name = "FILE", .kind = completes::file},
    arg_spec{.name = "NAME", .kind = completes::name, .optional = true}};

/// Returns the flags of `vm import`. Some are reused from `vm create`; their help omits the default
/// where the source supplies the value.
std::span<const flag_spec> import_flags() {
  static const auto all = [] {
    std::vector<flag_spec> out{
        {.name = "--check", .help = "only report which settings would be kept, translated or lost"},
        {.name = "--vm",
         .value = "NAME",
         .help = "the VM to import from a source that has several"},
        {.name = "--files",
         .value = "DIR",
         .help = "additional local directory to search for the VM's disk files",
         .kind = completes::file,
         .repeated = true},
        {.name = "--accept-loss",
         .help = "import even if some data would be lost, such as the keys in a TPM"},
        {.name = "--new-identity", .help = "generate new MAC addresses and a new UUID"},
        {.name = "--network",
         .value = "NET",
         .help =
             "network for each NIC of the VM, in order, or bridge:NAME for a bridge on the hosts",
         .kind = completes::name,
         .repeated = true}};
    for (auto flag : create_flags()) {
      if (imports::is_one_of(
              flag.name, "--vcpus --memory --firmware --mac --nic-name --uuid --iops --bandwidth"))
        flag = without_default(flag);
      else if (!imports::is_one_of(
                   flag.name,
                   "--cpu --replicas --os --hardware --tpm --no-tpm --ip "
                   "--node --require --label --tenant --pool --protection --hostname --password "
                   "--user --ssh-key --password-hash --ssh-password --user-data --network-config "
                   "--skip-cloud-init-check"))
        continue;
      out.push_back(flag);
    }
    out.push_back(time_limit);
    return out;
  }();
  return all;
}

// ---------------------------------------------------------------- the report

const char* outcome_name(pb::ImportReport::Row::Fate outcome) {
  using row = pb::ImportReport::Row;
  return outcome == row::TAKEN ? "taken" : outcome == row::TRANSLATED ? "translated" : "lost";
}

std::string import_report_text(const pb::ImportReport& report, std::size_t columns) {
  const auto cell = [&](const std::string& text) {
    constexpr std::size_t uuid_columns = 36;
    return columns == any_width ? printable(text) : abridged(printable(text), uuid_columns);
  };
  text_table table{{"OUTCOME", "ITEM", "SOURCE", "RESULT"}};
  for (const auto& r : report.rows()) {
    const bool is_same = r.was() == r.becomes();
    const bool is_kept = r.fate() == pb::ImportReport::Row::TAKEN;
    table.add({is_kept ? "kept" : outcome_name(r.fate()), cell(r.what()), cell(r.was()),
               is_same ? "" : printable(r.becomes())});
  }
  auto out = "VM " + printable(report.name()) + ": " + format_size(report.upload_bytes()) +
             " to upload\n" + table.str();
  for (const auto& p : report.problems())
    out += "problem: " + printable(p.message()) + "\n" +
           (p.hint().empty() ? "" : "  " + printable(p.hint()) + "\n");
  return out;
}

json import_report_json(const pb::ImportReport& report) {
  json rows = json::array();
  for (const auto& r : report.rows())
    rows.push_back({{"fate", outcome_name(r.fate())},
                    {"what", r.what()},
                    {"was", r.was()},
                    {"becomes", r.becomes()}});
  json problems = json::array();
  for (const auto& p : report.problems())
    problems.push_back(
        {{"message", p.message()}, {"hint", p.hint()}, {"acceptable", p.acceptable()}});
  return {{"name", report.name()},
          {"source", report.source()},
          {"upload_bytes", report.upload_bytes()},
          {"rows", std::move(rows)},
          {"problems", std::move(problems)}};
}

error failure_of(const pb::ImportReport& report) {
  const auto& problems = report.problems();
  const bool is_acceptable = std::ranges::all_of(problems, &pb::ImportReport::Problem::acceptable);
  const auto more = problems.size() - 1;
  return make_error(
      errc::unsupported,
      problems[0].message() + (more == 0 ? "" : " (and " + std::to_string(more) + " more)"),
      is_acceptable ? "add --accept-loss to import the VM anyway" : problems[0].hint());
}

// ---------------------------------------------------------------- the procedure

class vm_import final : public vm_from_files {
 public:
  explicit vm_import(const procedure_plan& plan)
      : vm_from_files(plan,
                      plan.inv.stream != nullptr ? keep_uploads::never : keep_uploads::always) {
    if (inv().stream != nullptr) body_.emplace(*inv().stream);
  }

  task::step start(task_clock /*now*/) override {
    if (const auto validated = inv().spec->build(inv(), {}); !validated)
      return finish_with(validated.error());
    if (body_) {
      const auto has_arrived = body_->receive_headers();
      if (!has_arrived) return finish_with(has_arrived.error());
      if (!*has_arrived) return wait_for_stream();
    }
    auto opened = open_source(inv().value("--vm").value_or(""));
    if (body_ && body_->lacks_headers()) return ask_for_ranges();
    if (!opened) return finish_with(opened.error());
    source_ = std::move(*opened);
    if (inv().value("--vm").value_or(source_.vm.name) != source_.vm.name)
      return finish_with(make_error(errc::invalid_argument, "--vm: the source has only the VM " +
                                                                build::quoted(source_.vm.name)));
    auto planned = plan_import(inv(), source_);
    if (!planned) return finish_with(planned.error());
    plan_ = std::move(*planned);
    if (!plan_.report.problems().empty())
      return end_with_report(result_of(failure_of(plan_.report)));
    if (const auto files = open_files(); !files) return finish_with(files.error());
    // The answer identifies the connected node, which is preferred for the upload.
    return send_one(build::local_status(context().timeout_ms));
  }

 private:
  tl::expected<imports::source, error> open_source(const std::string& vm) {
    if (body_) return body_->open(vm);
    std::vector<std::string> directories;
    for (const auto& directory : inv().values("--files"))
      directories.push_back(expand_home(directory, home_directory()));
    return imports::open_source(expand_home(inv().args[0], home_directory()), directories, vm);
  }

  [[nodiscard]] task::step ask_for_ranges() const {
    auto out = result_of(make_error(errc::invalid_argument, "the import needs more of the files",
                                    "repeat the request with the ranges in `needs`"));
    out.text = body_->needs(plan_.files);
    return end_with_report(std::move(out));
  }

  upload::read_fn next_in_body(std::uint64_t bytes) {
    return [this, bytes](std::size_t most) mutable {
      auto chunk = body_->next(std::min<std::uint64_t>(most, bytes));
      if (chunk) bytes -= chunk->size();
      return chunk;
    };
  }

  /// Opens the files and prepares the import request. The same files give the same image name, so
  /// an image from an earlier attempt is reused.
  tl::expected<void, error> open_files() {
    auto& spec = plan_.spec;
    for (const auto& layer : plan_.files) {
      auto& file = add_file({std::string{imports::base_name(layer.file.name)},
                             body_ ? layer.file.name : layer.file.path, context().timeout_ms},
                            layer.file.name);
      if (body_)
        file.open(next_in_body(layer.file.bytes), layer.file.bytes);
      else if (auto ok = file.open(layer.file.offset, layer.file.bytes); !ok)
        return ok;
      if (&layer == &plan_.files.front()) {
        image_.set_upload(file.id());
        image_.set_hash(layer.hash);
        continue;
      }
      auto& more = *image_.add_more();
      more.set_disk(std::to_string(image_.more_size()));
      more.set_upload(file.id());
      more.set_hash(layer.hash);
    }
    *image_.mutable_foreign() = plan_.disks;
    image_.set_starts_by(spec.firmware());
    image_.set_passing(true);
    image_.set_tenant(std::string{tenant_or_default(spec.tenant())});
    image_.set_vm(spec.name());
    image_.set_name("import-" + hex_digits(hash_text(image_.SerializeAsString())));
    spec.set_image(image_.name());
    return {};
  }

  [[nodiscard]] task::step end_with_report(command_result r) const {
    auto answer = std::make_shared<pb::Answer>();
    *answer->mutable_import_report() = plan_.report;
    r.answer = std::move(answer);
    return finish_with(std::move(r));
  }
  [[nodiscard]] task::step with_report(task::step s) const {
    if (body_) return s;  // the note is a table for a terminal
    s.note = import_report_text(plan_.report, 0);
    s.note.pop_back();
    return s;
  }

  [[nodiscard]] task::step ask_for_networks() const {
    pb::Query query;
    query.mutable_network_list();
    return send_one(build::make_request(frame_kind::query, query, context()));
  }

  /// A witness does not know the feature level, so the leader is asked before the import fails.
  task::step on_low_level() {
    if (std::exchange(has_asked_leader_, true))
      return end_with_report(result_of(
          make_error(errc::unsupported,
                     "some nodes run an earlier release, which would connect a disconnected NIC",
                     "update those nodes; `cluster status` shows the versions")));
    pb::Query query;
    query.mutable_cluster_status();
    return send_one(build::make_request(frame_kind::query, query, context()));
  }

  /// Starts the dry run. The VM is checked as if it were to run, because importing a VM that no
  /// node can start is pointless.
  task::step on_first_answer(command_result got, task_clock now) override {
    if (!got.ok()) return end_with_report(std::move(got));
    if (got.answer->has_status() && got.answer->status().level() < disconnected_nics_level &&
        !plan_.spec.disconnected().empty())
      return on_low_level();
    if (got.answer->has_networks())
      keep_addresses(plan_, got.answer->networks());
    else if (!plan_.addresses.empty())
      return ask_for_networks();
    pb::VmCheck wanted;
    auto& spec = *wanted.mutable_create()->mutable_spec();
    spec = plan_.spec;
    spec.set_desired(pb::DESIRED_RUNNING);
    auto& image = *wanted.mutable_image();
    image.set_name(image_.name());
    image.set_passing(true);
    for (const auto& disk : plan_.disks.disks()) {
      auto& file = *image.add_files();
      file.set_disk(disk.name());
      file.set_hash(std::string(sha256::bytes, '?'));
      file.set_format("raw");
      for (const auto& extent : disk.extents())
        file.set_disk_bytes(file.disk_bytes() + extent.bytes());
    }
    return check(std::move(wanted), now);
  }

  task::step on_check(command_result got) override {
    if (got.failure.code == errc::already_exists)
      got.failure.hint =
          "to import the same source again, add a NAME after the file, and --new-identity";
    if (got.answer && got.answer->has_decision())  // the decision lists what each node lacks
      return with_report(finish_with(std::move(got)));
    if (!got.ok() || inv().has("--check")) return end_with_report(std::move(got));
    if (body_ && !body_->has_disks(plan_.files)) return ask_for_ranges();
    return with_report(transfer("VM " + plan_.spec.name()));
  }

  [[nodiscard]] pb::ImageImport image_to_add() const override { return image_; }

  [[nodiscard]] pb::VmCreate vm_to_create(const pb::Image& image) const override {
    auto out = vm_to_adopt();
    auto& spec = *out.mutable_spec();
    if (spec.firmware() == pb::FIRMWARE_UNKNOWN && image.firmware() == pb::FIRMWARE_UEFI)
      spec.set_firmware(pb::FIRMWARE_UEFI);
    return out;
  }

  [[nodiscard]] pb::VmCreate vm_to_adopt() const override {
    pb::VmCreate out;
    *out.mutable_spec() = plan_.spec;
    return out;
  }

  [[nodiscard]] std::string last_note(const std::vector<std::string>& found) const override {
    std::string out;
    for (const auto& note : found) out += printable(note) + "; ";
    if (!plan_.spec.disconnected().empty())
      out += "a NIC stays disconnected until `" +
             command_about("vm set", plan_.spec.tenant(), plan_.spec.name()) +
             " --no-disconnect`; ";
    return out + "shut down the source VM, then run `" +
           command_about("vm start", plan_.spec.tenant(), plan_.spec.name()) + "`";
  }

  std::optional<import_body> body_;
  imports::source source_;
  import_plan plan_;
  bool has_asked_leader_ = false;
  pb::ImageImport image_;
};

/// Validates the command line without reading the source.
build::result validate_import(const invocation& i, const request_context& c) {
  if (i.args.size() > 1 && !is_dns_label(i.args[1]))
    return build::refuse(build::quoted(i.args[1]) + " is not a name", label_hint(i.args[1]));
  const auto planned = plan_import(i, {});
  if (!planned) return tl::unexpected(planned.error());
  pb::Command command;
  *command.mutable_vm_create()->mutable_spec() = planned->spec;
  return build::propose(frame_kind::planned, command, c);
}

std::unique_ptr<procedure> make_vm_import(const procedure_plan& plan) {
  return within_time_limit(plan, std::make_unique<vm_import>(plan));
}

}  // namespace

command_spec vm_import_command() {
  return {"vm",
          "import",
          import_args,
          import_flags(),
          "import a VM or disk from another hypervisor",
          "vm import server.ova --network bridge:br0",
          contract::change(harmless, "Vm|ImportReport").uploads(0),
          action::request,
          validate_import,
          make_vm_import};
}

view import_report_view() {
  return {pb::Answer::kImportReportFieldNumber,
          [](const command_result& r, const invocation&, std::size_t columns) {
            return import_report_text(r.answer->import_report(), columns);
          },
          [](const command_result& r, const invocation*) {
            if (!r.ok() && !r.text.empty())
              return json{{"needs", json::parse(r.text, nullptr, false)}};
            return import_report_json(r.answer->import_report());
          }};
}

}  // namespace blixard::cli
