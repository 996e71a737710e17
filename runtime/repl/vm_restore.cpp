// `backup restore`: the VM of a backup (manifest.hpp) is made again.
//
//   FILE.json ─► can it be? ─► its disks to a node ─► one image of all of them ─► vm create
//
// Whatever cannot work is said before the first disk is sent. The image is there for as long as the
// VM has not written to its disks. What is given up half way leaves nothing with the nodes.
#include <algorithm>
#include <optional>

#include "runtime/base/hash_text.hpp"
#include "runtime/base/home.hpp"
#include "runtime/base/ipv4.hpp"
#include "runtime/base/names.hpp"
#include "runtime/repl/backup_archive.hpp"
#include "runtime/repl/manifest.hpp"
#include "runtime/repl/node_job.hpp"
#include "runtime/repl/returning.hpp"
#include "runtime/repl/upload.hpp"
#include "runtime/repl/vm.hpp"
#include "runtime/repl/vm_backup.hpp"

namespace blixard::repl {
namespace {

using namespace build;

class backup_restore final : public procedure {
 public:
  explicit backup_restore(const procedure_plan& plan)
      : inv_(plan.inv),
        timeout_ms_(plan.timeout_ms),
        job_("backup " + plan.inv.args[0], timeout_ms_) {
    if (inv_.stream != nullptr) archive_.emplace(*inv_.stream);
  }

  task::step start(task_clock /*now*/) override {
    if (const auto typed = inv_.spec->build(inv_, {}); !typed) return finish_with(typed.error());
    auto found = archive_ ? archive_->begin()
                          : archive_reader::read<manifest>{
                                read_manifest(expand_home(inv_.args[0], home_directory()))};
    if (!found) return finish_with(found.error());
    if (!*found) return wait_for_stream();
    manifest_ = std::move(**found);
    if (inv_.has("--tenant")) manifest_.spec.set_tenant(tenant_of(inv_));
    auto vm = wishes_of(inv_).and_then([&](const auto& as) { return vm_of(manifest_, as); });
    if (!vm) return finish_with(vm.error());
    create_ = std::move(*vm);
    if (const auto opened = open_files(); !opened) return finish_with(opened.error());
    pb::Query q;
    q.mutable_vm_show()->set_tenant(create_.spec().tenant());
    q.mutable_vm_show()->set_name(create_.spec().name());
    return ask_cluster(q);
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    switch (doing_) {
      case work::name:
        return take_name(result_of(r), now);
      case work::check:
        return take_check(result_of(r));
      case work::image:
        return take_image(result_of(r), now);
      case work::upload:
        if (auto next = files_[sent_].on_reply(r)) return of_upload(std::move(*next));
        return files_[sent_].end().ok() ? send_next() : of_upload(finish_with(files_[sent_].end()));
      case work::job:
        if (auto next = job_.on_reply(r)) return std::move(*next);
        return take_job(now);
      case work::create:
        return take_vm(result_of(r), now);
      case work::take_back:
        break;
    }
    return finish_with(std::move(end_));
  }

  task::step on_timer(task_clock now) override {
    if (doing_ == work::name) return start(now);
    return doing_ == work::job ? job_.on_timer() : of_upload(files_[sent_].on_timer());
  }

  std::vector<request> last_words() override {
    std::vector<request> out;
    if (doing_ == work::job) out = job_.last_words();
    if (doing_ == work::upload || doing_ == work::job)
      for (std::size_t i = 0; i <= sent_ && i < files_.size(); ++i)
        out.push_back(end_on_node(files_[i].id(), files_[i].node()));
    if (doing_ == work::create || doing_ == work::take_back) out.push_back(delete_image({}));
    return out;
  }

 private:
  enum class work : std::uint8_t { name, check, image, upload, job, create, take_back };

  /// Each is sent from the file that was looked at, whatever its name leads to by then.
  tl::expected<void, error> open_files() {
    if (auto ok = archive_ ? checked{} : check_files(manifest_); !ok) return ok;
    std::string all;
    for (const auto& f : manifest_.files) {
      const auto what = f.disk.empty() ? create_.spec().name() : f.disk;
      auto& file = files_.emplace_back("disk " + what, f.path, timeout_ms_);
      if (archive_)
        file.open(*archive_, f.bytes);
      else if (auto ok = file.open(); !ok)
        return ok;
      all += std::to_string(files_.back().id()) + "/";
    }
    // Another tenant's image is not seen, but its name is taken.
    if (const auto whose = tenant_or_default(create_.spec().tenant()); whose != default_tenant)
      all += whose;
    // The same for the same files: what an earlier try has brought there is not sent again.
    image_ = image_of(manifest_, "backup-" + hex_digits(hash_text(all)), create_.spec().name());
    create_.mutable_spec()->set_image(image_.name());
    return {};
  }

  [[nodiscard]] request_context context(task_clock now = {}) const {
    request_context c;
    c.now_ms = now.wall_ms;
    c.timeout_ms = timeout_ms_;
    return c;
  }
  task::step ask_cluster(const pb::Query& q) const {
    return send_one(make_request(frame_kind::query, q, context()));
  }

  /// Clusters of all levels know this much.
  task::step take_name(command_result got, task_clock now) {
    if (got.ok())
      return finish_with(make_error(errc::already_exists,
                                    "VM '" + create_.spec().name() + "' exists",
                                    "give it another name: `backup restore FILE NAME`"));
    if (got.failure.code != errc::not_found) return finish_with(std::move(got));
    doing_ = work::check;
    pb::Command c;
    *c.mutable_vm_check()->mutable_create() = create_;
    *c.mutable_vm_check()->mutable_image() = image_;
    return send_one(propose(frame_kind::command, c, context(now)));
  }

  task::step take_check(command_result got) {
    // Members with older programs find out when it is made. The first release says "not allowed"
    // of what it does not know, before the log has it.
    const bool is_known = got.failure.code != errc::unsupported &&
                          (got.failure.code != errc::permission_denied || got.index);
    if (!got.ok() && is_known) return finish_with(std::move(got));
    // Who knows the check knows tenants of images.
    if (is_known) image_.set_tenant(std::string{tenant_or_default(create_.spec().tenant())});
    doing_ = work::image;
    pb::Query q;
    q.set_image_show(image_.name());
    auto next = ask_cluster(q);
    next.note = what_differs(manifest_, create_, image_, got.ok() ? &got.answer->vm() : nullptr);
    return next;
  }

  task::step take_image(command_result got, task_clock now) {
    if (got.ok()) return make_vm(now);
    if (got.failure.code != errc::not_found) return finish_with(std::move(got));
    doing_ = work::upload;
    return files_.front().start({}, job_.purpose_of(image_to_add()));
  }

  /// Without its files.
  [[nodiscard]] pb::ImageImport image_to_add() const {
    pb::ImageImport out;
    out.set_name(image_.name());
    out.set_passing(true);
    out.set_tenant(image_.tenant());
    out.set_vm(create_.spec().name());
    return out;
  }

  /// No next try can use a part of an archive.
  task::step of_upload(task::step s) {
    if (archive_ && s.what == task::step::kind::finish) s.send = last_words();
    return s;
  }

  /// All of them to the node that has the first.
  task::step send_next() {
    const auto on = files_[sent_].node();
    if (++sent_ < files_.size()) return files_[sent_].start(on, job_.purpose_of(image_to_add()));
    if (archive_) manifest_ = archive_->about();  // with its hashes
    doing_ = work::job;
    pb::JobStart what;
    auto& wanted = *what.mutable_image();
    wanted = image_to_add();
    wanted.set_upload(files_.front().id());
    wanted.set_hash(manifest_.files.front().sha256);
    for (std::size_t i = 1; i < files_.size(); ++i) {
      auto& more = *wanted.add_more();
      more.set_disk(image_.files(static_cast<int>(i)).disk());
      more.set_upload(files_[i].id());
      more.set_hash(manifest_.files[i].sha256);
    }
    return job_.start(std::move(what), on);
  }

  task::step take_job(task_clock now) {
    auto got = job_.end();
    for (std::size_t i = files_.size(); i-- > 1;)
      got = in_words_of(std::move(got), manifest_.files[i].path,
                        "FILE:" + image_.files(static_cast<int>(i)).disk());
    got = in_words_of(std::move(got), manifest_.files.front().path);
    if (!got.ok()) return finish_with(std::move(got));
    if (got.answer->images().items(0).files_size() == image_.files_size()) return make_vm(now);
    return take_back(
        result_of(make_error(errc::unsupported,
                             "node " + to_string(got.node) +
                                 " runs an older release, which can restore only one disk",
                             "ask a node that has been updated (--connect)")),
        now);
  }

  task::step make_vm(task_clock now) {
    doing_ = work::create;
    pb::Command c;
    *c.mutable_vm_create() = create_;
    return send_one(propose(frame_kind::planned, c, context(now)));
  }

  task::step take_vm(command_result got, task_clock now) {
    return got.ok() ? finish_with(std::move(got)) : take_back(std::move(got), now);
  }

  [[nodiscard]] request delete_image(task_clock now) const {
    pb::Command c;
    c.set_image_delete(image_.name());
    return propose(frame_kind::command, c, context(now));
  }

  /// Refused where the VM was made all the same, and needs it.
  task::step take_back(command_result why, task_clock now) {
    doing_ = work::take_back;
    end_ = std::move(why);
    return send_one(delete_image(now));
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  std::optional<archive_reader> archive_;  // instead of files of this side
  manifest manifest_;
  pb::VmCreate create_;
  pb::Image image_;
  std::vector<upload> files_;  // as the manifest has them
  std::size_t sent_ = 0;       // of these
  work doing_ = work::name;
  node_job job_;
  command_result end_;
};

}  // namespace

tl::expected<pb::RestoreWishes, error> wishes_of(const invocation& i) {
  if (i.has("--as") && !i.arg(1).empty())
    return refuse("the new name is given twice", "leave --as out");
  pb::RestoreWishes out;
  out.set_name(i.value("--as").value_or(std::string{i.arg(1)}));
  if (const auto& name = out.name(); (i.has("--as") || !name.empty()) && !is_dns_label(name))
    return refuse(build::quoted(name) + " is not a name", label_hint(name));
  out.set_stopped(i.has("--stopped"));
  out.set_no_publish(i.has("--no-publish"));
  for (const auto& address : i.values("--ip")) {
    if (!parse_ipv4(address))
      return refuse("--ip: " + build::quoted(address) + " is not an IPv4 address",
                    "such as 10.77.0.50");
    out.add_addresses(address);
  }
  pb::VmSpec spec;
  if (auto ok = add_ports(i, spec); !ok) return tl::unexpected(ok.error());
  for (const auto& given : spec.ports()) {
    auto& port = *out.add_ports();
    port.set_host(given.host());
    port.set_guest(given.guest());
  }
  return out;
}

result build::backup_restore(const invocation& i, const request_context& c) {
  if (i.has("--vm") && !i.args.empty())
    return refuse("a backup comes from a FILE, or with --vm from a target, not from both",
                  "--as NAME gives the new VM another name");
  if (i.has("--vm")) return fetch_backup(i, c);
  if (i.args.empty())
    return refuse("there is no backup to restore",
                  "give the FILE of a backup, or --vm VM for a backup on a target");
  for (const std::string_view flag : {"--taken", "--from", "--secrets"})
    if (i.has(flag))
      return refuse(std::string{flag} + " is for a backup on a target, not for a FILE",
                    "give --vm VM instead of the FILE");
  const auto wishes = wishes_of(i);
  if (!wishes) return tl::unexpected(wishes.error());
  pb::Command command;
  auto& spec = *command.mutable_vm_create()->mutable_spec();
  spec.set_name(wishes->name());
  if (auto ok = add_ports(i, spec); !ok) return tl::unexpected(ok.error());
  return propose(frame_kind::planned, command, c);
}

std::unique_ptr<procedure> make_backup_restore(const procedure_plan& plan) {
  if (plan.inv.has("--vm") && plan.inv.args.empty()) return make_backup_fetch(plan);
  return within_time_limit(plan, std::make_unique<repl::backup_restore>(plan));
}

}  // namespace blixard::repl
