// `vm import`: a VM of another hypervisor (runtime/imports) becomes one of the cluster, by the way
// that a backup takes (vm_restore.cpp).
//
//   source ─► report ─► can it be? ─► its files to a node ─► one image of raw disks ─► vm create
//                                  └─ --check ends here
//
// An upload that was broken off goes on where it ended when the command is given again.
#include "runtime/repl/vm_import.hpp"

#include <algorithm>
#include <array>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "runtime/base/hash_text.hpp"
#include "runtime/base/home.hpp"
#include "runtime/base/names.hpp"
#include "runtime/base/sha256.hpp"
#include "runtime/base/units.hpp"
#include "runtime/imports/text.hpp"
#include "runtime/repl/build_parts.hpp"
#include "runtime/repl/import_plan.hpp"
#include "runtime/repl/node_job.hpp"
#include "runtime/repl/procedure.hpp"
#include "runtime/repl/shapes.hpp"
#include "runtime/repl/text_table.hpp"
#include "runtime/repl/upload.hpp"
#include "runtime/repl/vm_flags.hpp"

namespace blixard::repl {
namespace {

constexpr std::uint32_t imports_level = 2;

constexpr std::array import_args{
    arg_spec{.name = "FILE", .kind = completes::file},
    arg_spec{.name = "NAME", .kind = completes::name, .optional = true}};

/// Those of `vm create` that mean the same here, without their defaults: the source has these.
std::span<const flag_spec> import_flags() {
  static const auto all = [] {
    std::vector<flag_spec> out{
        {.name = "--check", .help = "only say what is taken, translated and lost"},
        {.name = "--files",
         .value = "DIR",
         .help = "a local folder in which its disks may be, too",
         .kind = completes::file,
         .repeated = true},
        {.name = "--accept-loss", .help = "go on without what stays behind, such as a TPM's keys"},
        {.name = "--new-identity", .help = "give it new MAC addresses and a new UUID"},
        {.name = "--network",
         .value = "NET",
         .help = "network of its next card, or bridge:LINK of the hosts",
         .kind = completes::name,
         .repeated = true}};
    for (auto flag : create_flags()) {
      if (imports::is_one_of(flag.name,
                             "--vcpus --memory --firmware --mac --uuid --iops --bandwidth"))
        flag.help = flag.help.substr(0, flag.help.rfind(" ["));
      else if (!imports::is_one_of(flag.name,
                                   "--cpu --copies --os --hardware --tpm --no-tpm --ip "
                                   "--node --require --label --tenant"))
        continue;
      out.push_back(flag);
    }
    out.push_back(time_limit);
    return out;
  }();
  return all;
}

// ---------------------------------------------------------------- the report

const char* fate_name(pb::ImportReport::Row::Fate fate) {
  using row = pb::ImportReport::Row;
  return fate == row::TAKEN ? "taken" : fate == row::TRANSLATED ? "translated" : "lost";
}

std::string report_text(const pb::ImportReport& report, std::size_t columns) {
  const auto cell = [&](const std::string& text) {
    constexpr std::size_t uuid_columns = 36;
    return columns == any_width ? printable(text) : abridged(printable(text), uuid_columns);
  };
  text_table table{{"FATE", "WHAT", "WAS", "BECOMES"}};
  for (const auto& r : report.rows()) {
    const bool is_same = r.was() == r.becomes();
    table.add({fate_name(r.fate()), cell(r.what()), cell(r.was()),
               is_same ? "" : printable(r.becomes())});
  }
  auto out = "VM " + printable(report.name()) + ": " + format_size(report.upload_bytes()) +
             " to upload\n" + table.str();
  for (const auto& p : report.problems())
    out += "problem: " + printable(p.message()) + "\n" +
           (p.hint().empty() ? "" : "  " + printable(p.hint()) + "\n");
  return out;
}

json report_json(const pb::ImportReport& report) {
  json rows = json::array();
  for (const auto& r : report.rows())
    rows.push_back({{"fate", fate_name(r.fate())},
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
  const bool can_go_on = std::ranges::all_of(problems, &pb::ImportReport::Problem::acceptable);
  const auto more = problems.size() - 1;
  return make_error(
      errc::unsupported,
      problems[0].message() + (more == 0 ? "" : " (and " + std::to_string(more) + " more)"),
      can_go_on ? "--accept-loss imports it all the same" : problems[0].hint());
}

// ---------------------------------------------------------------- the steps

class vm_import final : public procedure {
 public:
  explicit vm_import(const procedure_plan& plan) : inv_(plan.inv), timeout_ms_(plan.timeout_ms) {}

  task::step start(task_clock /*now*/) override {
    if (const auto typed = inv_.spec->build(inv_, {}); !typed) return finish_with(typed.error());
    std::vector<std::string> folders;
    for (const auto& folder : inv_.values("--files"))
      folders.push_back(expand_home(folder, home_directory()));
    auto planned = imports::open_source(expand_home(inv_.args[0], home_directory()), folders)
                       .and_then([&](const auto& from) { return plan_import(inv_, from); });
    if (!planned) return finish_with(planned.error());
    plan_ = std::move(*planned);
    if (!plan_.report.problems().empty())
      return end_with_report(result_of(failure_of(plan_.report)));
    if (const auto opened = open_files(); !opened) return finish_with(opened.error());
    return send_one(build::local_status(timeout_ms_));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    switch (doing_) {
      case work::level:
        return take_level(result_of(r), now);
      case work::check:
        return take_check(result_of(r));
      case work::image:
        return take_image(result_of(r), now);
      case work::upload:
        if (auto next = files_[sent_].on_reply(r)) return std::move(*next);
        return files_[sent_].end().ok() ? send_next() : finish_with(files_[sent_].end());
      case work::job:
        if (auto next = job_->on_reply(r)) return std::move(*next);
        return take_job(now);
      case work::create:
        return take_vm(result_of(r), now);
      case work::take_back:
        break;
    }
    return finish_with(std::move(end_));
  }

  task::step on_timer(task_clock /*now*/) override {
    return doing_ == work::job ? job_->on_timer() : files_[sent_].on_timer();
  }

  std::vector<request> last_words() override {
    if (doing_ == work::job) return job_->last_words();
    if (doing_ == work::upload && files_.front().node())
      return {job_->end_before_start(files_.front().node())};
    if (doing_ == work::create || doing_ == work::take_back) return {delete_image({})};
    return {};
  }

 private:
  enum class work : std::uint8_t { level, check, image, upload, job, create, take_back };

  /// The image has the same name for the same files: what an earlier try has made is used.
  tl::expected<void, error> open_files() {
    auto& spec = plan_.spec;
    for (const auto& layer : plan_.files) {
      auto& file = files_.emplace_back(std::string{imports::base_name(layer.file.name)},
                                       layer.file.path, timeout_ms_);
      if (auto ok = file.open(layer.file.offset, layer.file.bytes); !ok) return ok;
      if (files_.size() == 1) {
        image_.set_upload(file.id());
        image_.set_hash(layer.hash);
        continue;
      }
      auto& more = *image_.add_more();
      more.set_disk(std::to_string(files_.size() - 1));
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
    job_.emplace("VM " + spec.name(), timeout_ms_);
    return {};
  }

  [[nodiscard]] request_context context(task_clock now = {}) const {
    return {.now_ms = now.wall_ms, .timeout_ms = timeout_ms_};
  }

  [[nodiscard]] task::step end_with_report(command_result r) const {
    auto answer = std::make_shared<pb::Answer>();
    *answer->mutable_import_report() = plan_.report;
    r.answer = std::move(answer);
    return finish_with(std::move(r));
  }
  [[nodiscard]] task::step with_report(task::step s) const {
    s.note = report_text(plan_.report, 0);
    s.note.pop_back();
    return s;
  }

  /// Asked as of a VM that runs: one that no node could start is of no use.
  task::step take_level(command_result got, task_clock now) {
    if (!got.ok()) return end_with_report(std::move(got));
    if (got.answer->status().level() < imports_level) return finish_with(members_are_older());
    doing_ = work::check;
    pb::Command c;
    auto& spec = *c.mutable_vm_check()->mutable_create()->mutable_spec();
    spec = plan_.spec;
    spec.set_desired(pb::DESIRED_RUNNING);
    auto& image = *c.mutable_vm_check()->mutable_image();
    image.set_name(image_.name());
    image.set_passing(true);
    for (const auto& disk : plan_.disks.disks()) {
      auto& file = *image.add_files();
      file.set_disk(disk.name());
      file.set_hash(std::string(sha256::bytes, '?'));
      file.set_format("raw");
      for (const auto& part : disk.extents()) file.set_disk_bytes(file.disk_bytes() + part.bytes());
    }
    return send_one(build::propose(frame_kind::command, c, context(now)));
  }

  task::step take_check(command_result got) {
    if (got.failure.code == errc::already_exists)
      got.failure.hint =
          "a second VM of the same source needs a NAME behind the file, and --new-identity";
    if (got.answer && got.answer->has_decision())  // which says what each node lacks
      return with_report(finish_with(std::move(got)));
    if (!got.ok() || inv_.has("--check")) return end_with_report(std::move(got));
    doing_ = work::image;
    pb::Query q;
    q.set_image_show(image_.name());
    return with_report(send_one(build::make_request(frame_kind::query, q, context())));
  }

  task::step take_image(command_result got, task_clock now) {
    if (got.ok()) return make_vm(got.answer->images().items(0), now);
    if (got.failure.code != errc::not_found) return finish_with(std::move(got));
    doing_ = work::upload;
    return files_.front().start({}, job_->purpose_of(image_));
  }

  /// All of them to the node that has the first.
  task::step send_next() {
    const auto on = files_[sent_].node();
    if (++sent_ < files_.size()) return files_[sent_].start(on, job_->purpose_of(image_));
    doing_ = work::job;
    pb::JobStart what;
    *what.mutable_image() = image_;
    return job_->start(std::move(what), on);
  }

  task::step take_job(task_clock now) {
    auto got = job_->end();
    for (std::size_t i = files_.size(); i-- > 0;)
      got = in_words_of(std::move(got), plan_.files[i].file.name,
                        i == 0 ? "FILE" : "FILE:" + std::to_string(i));
    return got.ok() ? make_vm(got.answer->images().items(0), now) : finish_with(std::move(got));
  }

  task::step make_vm(const pb::Image& image, task_clock now) {
    doing_ = work::create;
    pb::Command c;
    auto& spec = *c.mutable_vm_create()->mutable_spec();
    spec = plan_.spec;
    if (spec.firmware() == pb::FIRMWARE_UNKNOWN && image.firmware() == pb::FIRMWARE_UEFI)
      spec.set_firmware(pb::FIRMWARE_UEFI);
    return send_one(build::propose(frame_kind::planned, c, context(now)));
  }

  task::step take_vm(command_result got, task_clock now) {
    if (!got.ok()) {
      doing_ = work::take_back;
      end_ = std::move(got);
      return send_one(delete_image(now));
    }
    auto end = finish_with(std::move(got));
    for (const auto& note : job_->notes()) end.note += printable(note) + "; ";
    end.note += "once its source is shut down, `" +
                command_about("vm start", plan_.spec.tenant(), plan_.spec.name()) + "` starts it";
    return end;
  }

  /// Refused where the VM was made all the same, and needs it.
  [[nodiscard]] request delete_image(task_clock now) const {
    pb::Command c;
    c.set_image_delete(image_.name());
    return build::propose(frame_kind::command, c, context(now));
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  import_plan plan_;
  pb::ImageImport image_;
  std::vector<upload> files_;  // as the plan has them
  std::size_t sent_ = 0;       // of these
  work doing_ = work::level;
  std::optional<node_job> job_;
  command_result end_;
};

/// What can be said of the words alone.
build::result import_as_typed(const invocation& i, const request_context& c) {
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
          "import a VM or disk of another hypervisor",
          "vm import server.ova --network bridge:br0",
          action::request,
          import_as_typed,
          make_vm_import};
}

view import_report_view() {
  return {pb::Answer::kImportReportFieldNumber,
          [](const command_result& r, const invocation&, std::size_t columns) {
            return report_text(r.answer->import_report(), columns);
          },
          [](const command_result& r, const invocation*) {
            return report_json(r.answer->import_report());
          }};
}

}  // namespace blixard::repl
