# Creates a network and a VM with a published port, using only Ansible's `uri` module. A second run changes nothing.
#
#   ansible-playbook shop.yml -e api=https://10.0.0.1:7080 -e token=TOKEN -e ca=ca.pem
- name: The shop
  hosts: localhost
  connection: local
  gather_facts: false
  vars:
    vm:
      name: web
      memory: 256M
      network: shop
      publish: ["8080:80"]
      label: ["app=shop"]
  module_defaults:
    ansible.builtin.uri:
      headers:
        Authorization: "Bearer {{ token | default('') }}"
      ca_path: "{{ ca | default(omit) }}"
      body_format: json
      method: POST
  tasks:
    - name: Ensure that the network exists
      ansible.builtin.uri:
        url: "{{ api }}/v1/network/create"
        body: {name: shop, subnet: 10.88.0.0/24}
        status_code: [200, 409]
      register: network
      changed_when: network.status == 200
      failed_when: network.status != 200 and network.json.error.code != "already_exists"

    - name: Look for the VM
      ansible.builtin.uri:
        url: "{{ api }}/v1/vm/show?name={{ vm.name }}&fields=id"
        method: GET
        body_format: raw
        status_code: [200, 404]
      register: before

    # With if_missing, this succeeds if the VM already exists with these settings, and otherwise reports the
    # differences.
    - name: Ensure that the VM exists
      ansible.builtin.uri:
        url: "{{ api }}/v1/vm/create"
        body: "{{ vm | combine(more | default({}), {'if_missing': true}) }}"
      changed_when: before.status == 404
