// Tests which user data is refused. The verdicts are those of cloud-init and cloudbase-init.
#include "runtime/cli/commands/vm/user_data.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "runtime/base/text/base64.hpp"

namespace blixard::cli {
namespace {

using ::testing::AllOf;
using ::testing::HasSubstr;
using ::testing::Not;

std::string verdict_on(const std::string& file, seed_reader reader = seed_reader::cloud_init) {
  const auto ok = check_user_data(stored_user_data(file), reader);
  return ok ? "" : ok.error().message;
}

std::string as_mime(const std::string& headers, const std::string& body) {
  return "Content-Type: multipart/mixed;\n boundary=\"B\"\nMIME-Version: 1.0\r\n\r\n--B\r\n"
         "Content-Type: text/x-shellscript\r\n\r\n#!/bin/sh\r\n--B\r\n" +
         headers + "\r\n\r\n" + body + "\r\n--B--\r\n";
}

// "#cloud-config\na: b\n" and "#cloud-config\na: *b\n"
const std::string sound_gzip = "H4sIAAAAAAAA/1NOzskvTdFNzs9Ly0znSrRSSOICAAmsN78TAAAA";
const std::string faulty_gzip = "H4sIAAAAAAAA/1NOzskvTdFNzs9Ly0znSrRS0EriAgBMtBmYFAAAAA==";

TEST(user_data, every_format_of_cloud_init_is_accepted) {
  for (const std::string& file : std::initializer_list<std::string>{
           "#cloud-config",
           "#cloud-config\n---\n",
           "\n  #Cloud-Config\na: b\n...\n",
           "#cloud-config\na: &x {b: 1}\nc: {<<: *x}\nd: {<<: [*x], '<<': 1, =: 2}\n",
           "#cloud-config\na: !!binary YQ==\nb: '{{ c }}'\nd: 2024-02-29\ne: '2025-02-29'\n",
           "#cloud-config\n# é\ta\nb: \"é\t\" # \t\nc: |\n  d\te\n",
           "#!/bin/sh\necho '\t'\n",
           "#include\nhttp://a/b\n",
           "#include-once\nhttp://a/b\n",
           "#cloud-boothook\n#!/bin/sh\n",
           "#part-handler\n",
           "#cloud-config\na: |\n  \tb\n",
           "#cloud-config-archive\n- type: text/x-shellscript\n  content: '*'\n",
           "#cloud-config-jsonp\n[{\"op\": \"add\", \"path\": \"/a\", \"value\": 1}]\n",
           "## template: jinja\n#cloud-config\na: {{ v1.region }}\n",
           "## template: jinja\n{% if a %}\n#!/bin/sh\n{% endif %}\n",
           as_mime("Content-Type: text/cloud-config", "a: b"),
           as_mime("Content-Type: text/mine", "*a"),
           sound_gzip,
           *base64_decode(sound_gzip),
           *base64_decode(sound_gzip) + *base64_decode(sound_gzip)})
    EXPECT_EQ(verdict_on(file), "") << file;
}

TEST(user_data, yaml_that_the_guest_cannot_load_is_refused_with_its_line_and_without_its_text) {
  for (const auto& [text, cause] : std::initializer_list<std::pair<std::string, const char*>>{
           {"keys:\n  - {{ secret }}\n", "line 3: a key is a list or a mapping"},
           {"a: &x [b]\n*x : c\n", "line 3: a key is a list"},
           {"a: b\n---\nc: d\n", "line 3: a second document"},
           {"password: *secret\n", "line 2: a value that begins with *"},
           {"password: !secret\n", "line 2: a value that begins with !"},
           {"a: !!python/tuple [b]\n", "line 2: a value that begins with !"},
           {"a: &secret b\nc: &secret d\n", "line 3: an anchor is defined twice"},
           {"a: {<<: [b]}\n", "line 2: << can merge only mappings"},
           {"a: [test, b, =, c]\n", "line 2: = and << are not values"},
           {"expiredate: 2025-02-29\n", "line 2: this date does not exist"},
           {"a: é\nb:\tsecret\n", "line 3: it has a tab"},
           {"a: secret\tb\n", "line 2: it has a tab"},
           {"a: |\t\n  b\n", "line 2: it has a tab"},
           {"a: |\n  b\n \tc\n", "line 4"},
           {"users:\n\t- me\n", "line 3"},
           {"a: b\nc: \x01\n", "line 3"},
           {"users: [me\n", "not valid YAML"},
           {"a: " + std::string(500, '[') + std::string(500, ']'), "nested too deeply"},
           {"- a\n- b\n", "has no settings"},
           {"password:secret\n", "has no settings"}})
    EXPECT_THAT(verdict_on("#cloud-config\n" + text),
                AllOf(HasSubstr(cause), Not(HasSubstr("secret"))));
}

TEST(user_data, the_content_of_containers_is_checked) {
  const std::string config = "Content-Type: text/cloud-config";
  for (const auto& [file, cause] : std::initializer_list<std::pair<std::string, const char*>>{
           {faulty_gzip, "line 2: a value that begins with *"},
           {base64_decode(sound_gzip)->substr(0, 30), "damaged gzip"},
           {*base64_decode(sound_gzip) + "\n", "damaged gzip"},
           {as_mime(config, "a: *b"), "has a part, number 2, that is not valid YAML"},
           {as_mime(config + "\nContent-Transfer-Encoding: base64", base64_encode("a: *b")),
            "number 2"},
           {as_mime("Content-Type: text/plain", "#cloud-config\na: *b"), "number 2"},
           {"Content-Type: multipart/mixed; boundary=B\n\n--B\n", "no MIME-Version"},
           {"Content-Type: multipart/mixed; boundary=B\nMIME-Version: 1.0\n\n--C\n", "boundary"},
           {"#cloud-config-archive\na: b\n", "not a list"},
           {"#cloud-config-archive\n- '#!/bin/sh'\n- content: 'a: *b'\n", "number 2"},
           {"#cloud-config-jsonp\n[{op: add}]\n", "not a JSON patch"},
           {"## template: jinja\nhostname: {{ a }}\n", "has a template that does not start"},
           {"# cloud-config\na: b\n", "does not start with a line that cloud-init"},
           {"", "does not start"},
           {"#!/bin/sh\n# caf\xE9\n", "not UTF-8"}})
    EXPECT_THAT(verdict_on(file), HasSubstr(cause)) << file;
}

TEST(user_data, what_is_too_large_or_too_deep_to_check_is_accepted) {
  const std::string faulty = "#cloud-config\na: *b\n";
  EXPECT_NE(verdict_on(faulty + std::string((1 << 20) - faulty.size(), '\n')), "");
  EXPECT_EQ(verdict_on(faulty + std::string(1 << 20, '\n')), "");
  std::string nested = faulty;
  for (int depth = 1; depth <= 5; ++depth) {
    nested.insert(0, "## template: jinja\n");
    EXPECT_EQ(verdict_on(nested).empty(), depth == 5) << depth;
  }
}

TEST(user_data, a_format_is_refused_only_if_the_guest_certainly_has_the_other_reader) {
  for (const char* file :
       {"#ps1\nb", "#ps1_sysnative\r\nb", "#ps1_x86\nb", "rem cmd\nb", "REM  CMD\nb",
        "#PS1_sysnative\nb", "#ps1\ncaf\xE9", "note\n<PowerShell>b</PowerShell>",
        "<script>b</script>", "<persist>true</persist><powershell>b</powershell>",
        "-----BEGIN CERTIFICATE-----\n", "Content-Type: multipart/mixed; boundary=B\n\n--B\n"}) {
    EXPECT_EQ(verdict_on(file, seed_reader_of(true, "mine")), "") << file;
    EXPECT_EQ(verdict_on(file, seed_reader_of(false, "mine")), "") << file;
    EXPECT_NE(verdict_on(file, seed_reader_of(false, "debian13")), "") << file;
  }
  for (const char* file : {"#include\nhttp://a/b\n", "\n#cloud-config\n", "Set-TimeZone UTC\n"})
    EXPECT_THAT(verdict_on(file, seed_reader::cloudbase_init), HasSubstr("cloudbase-init"));
  EXPECT_EQ(verdict_on("#cloud-config\na:\tb\n", seed_reader::cloudbase_init), "");
}

TEST(user_data, only_known_formats_are_converted) {
  EXPECT_EQ(stored_user_data("\xEF\xBB\xBF#!/bin/sh\r\na\r\n"), "#!/bin/sh\na\n");
  EXPECT_EQ(stored_user_data("\xEF\xBB\xBFrem cmd\r\na\r\n"), "rem cmd\r\na\r\n");
  EXPECT_EQ(stored_user_data(base64_encode("#!/bin/sh\n") + "\n"), "#!/bin/sh\n");
  EXPECT_EQ(stored_user_data(sound_gzip), base64_decode(sound_gzip));
  for (const char* other : {"\xEF\xBB\xBFversion: v1alpha1\r\n", "\xFF\r\n", "YWJj"})
    EXPECT_EQ(stored_user_data(other), other);
  EXPECT_TRUE(is_inline_user_data(sound_gzip));
  EXPECT_TRUE(is_inline_user_data("{\"ignition\": {}}"));
  EXPECT_FALSE(is_inline_user_data("init/userdata"));
}

TEST(user_data, a_network_configuration_needs_a_version_and_loadable_yaml) {
  EXPECT_TRUE(check_network_config("version: 2\n", seed_reader::either));
  EXPECT_FALSE(check_network_config("ethernets: {}\n", seed_reader::either));
  EXPECT_FALSE(check_network_config("version: 2\nname: *eth\n", seed_reader::either));
}

}  // namespace
}  // namespace blixard::cli
