// One sample descriptor per format. They were written from the format documentation; none is a real
// export.
#pragma once

#include <string_view>

namespace blixard::imports::samples {

inline constexpr std::string_view ovf = R"(<?xml version="1.0" encoding="UTF-8"?>
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="o" xmlns:rasd="r" xmlns:vmw="v">
 <References><File ovf:href="B%C3%BCro-disk1.vmdk" ovf:id="file1" ovf:size="1024"/></References>
 <DiskSection>
  <Disk ovf:capacity="40" ovf:capacityAllocationUnits="byte * 2^30" ovf:diskId="d1" ovf:fileRef="file1"/>
  <Disk ovf:capacity="1048576" ovf:diskId="d2"/>
 </DiskSection>
 <DeploymentOptionSection>
  <Configuration ovf:id="large"/><Configuration ovf:id="small" ovf:default="true"/>
 </DeploymentOptionSection>
 <VirtualSystem ovf:id="vm">
  <Name>Büro € 1</Name>
  <OperatingSystemSection ovf:id="1" vmw:osType="windows2019srv_64Guest"/>
  <VirtualHardwareSection>
   <System><vssd:VirtualSystemType>vmx-19</vssd:VirtualSystemType></System>
   <Item ovf:configuration="small"><rasd:ResourceType>3</rasd:ResourceType>
    <rasd:VirtualQuantity>4</rasd:VirtualQuantity></Item>
   <Item ovf:configuration="large"><rasd:ResourceType>3</rasd:ResourceType>
    <rasd:VirtualQuantity>16</rasd:VirtualQuantity></Item>
   <Item><rasd:AllocationUnits>byte * 2^20</rasd:AllocationUnits><rasd:ResourceType>4</rasd:ResourceType>
    <rasd:VirtualQuantity>8192</rasd:VirtualQuantity></Item>
   <Item><rasd:ElementName>Hard disk 1</rasd:ElementName><rasd:HostResource>ovf:/disk/d1</rasd:HostResource>
    <rasd:ResourceType>17</rasd:ResourceType></Item>
   <Item><rasd:ElementName>Hard disk 2</rasd:ElementName><rasd:HostResource>ovf:/disk/d2</rasd:HostResource>
    <rasd:ResourceType>17</rasd:ResourceType></Item>
   <Item><rasd:Address>00:50:56:AA:01:02</rasd:Address><rasd:Connection>VM Network</rasd:Connection>
    <rasd:ResourceSubType>VmxNet3</rasd:ResourceSubType><rasd:ResourceType>10</rasd:ResourceType></Item>
   <Item><rasd:ElementName>Sound</rasd:ElementName><rasd:ResourceType>35</rasd:ResourceType></Item>
   <Item><rasd:ResourceSubType>vmware.vtpm</rasd:ResourceSubType><rasd:ResourceType>1</rasd:ResourceType></Item>
   <vmw:Config vmw:key="bootOptions.efiSecureBootEnabled" vmw:value="true"/>
   <vmw:Config vmw:key="firmware" vmw:value="efi"/>
   <vmw:Config vmw:key="uuid" vmw:value="564d0102-0304-0506-0708-090a0b0c0d0e"/>
  </VirtualHardwareSection>
 </VirtualSystem>
</Envelope>
)";

inline constexpr std::string_view virtualbox = R"(<Envelope>
 <References><File id="f" href="box.vmdk"/></References>
 <DiskSection><Disk capacity="1024" diskId="d" fileRef="f"/></DiskSection>
 <VirtualSystem id="box">
  <VirtualHardwareSection>
   <Item><AllocationUnits>MegaBytes</AllocationUnits><ResourceType>4</ResourceType>
    <VirtualQuantity>1024</VirtualQuantity></Item>
   <StorageItem><HostResource>/disk/d</HostResource><ResourceType>17</ResourceType></StorageItem>
   <EthernetPortItem><Connection>NAT</Connection><ResourceType>10</ResourceType></EthernetPortItem>
  </VirtualHardwareSection>
  <vbox:Machine uuid="{11111111-2222-3333-4444-555555555555}"><Hardware><Firmware type="EFI"/><Network>
   <Adapter slot="0" MACAddress="080027000001"/><Adapter slot="1" enabled="true" MACAddress="080027ABCDEF"/>
  </Network></Hardware></vbox:Machine>
 </VirtualSystem>
</Envelope>
)";

inline constexpr std::string_view vmx = R"(.encoding = "UTF-8"
config.version = "8"
virtualHW.version = "11"
displayName = "Büro € 1"
annotation = "say |22hello|22|0Atwice"
guestOS = "debian12-64"
memSize = "2048"
uuid.bios = "56 4d 01 02 03 04 05 06-07 08 09 0a 0b 0c 0d 0e"
bios.hddOrder = "scsi0:10"
scsi0.present = "TRUE"
scsi0.virtualDev = "pvscsi"
scsi0:2.present = "TRUE"
scsi0:2.fileName = "C:\VMs\Büro.vmdk"
scsi0:10.present = "true"
scsi0:10.fileName = "system.vmdk"
scsi0:3.present = "FALSE"
scsi0:3.fileName = "removed.vmdk"
sata0:1.present = "TRUE"
sata0:1.deviceType = "cdrom-image"
sata0:1.fileName = "debian.iso"
ethernet0.present = "TRUE"
ethernet0.addressType = "generated"
ethernet0.address = "00:50:56:00:00:09"
ethernet0.generatedAddress = "00:0c:29:0c:0d:0e"
ethernet0.networkName = "LAN"
)";

inline constexpr std::string_view proxmox = R"(#B%C3%BCro%3A mail
bios: ovmf
boot: order=ide2;virtio1;net0
cipassword: $5$secret
cores: 2
efidisk0: local-lvm:vm-104-disk-0,efitype=4m,pre-enrolled-keys=1,size=4M
hostpci0: 0000:01:00
ide2: local:iso/debian.iso,media=cdrom
memory: current=4096
name: mail
net0: virtio=BC:24:11:01:02:03,bridge=vmbr0,tag=20
net1: model=e1000,macaddr=BC:24:11:01:02:04,bridge=vmbr1
ostype: l26
scsi0: local:104/vm-104-disk-2.qcow2,iops_rd=100,iops_wr=50,size=32G
smbios1: uuid=11111111-2222-3333-4444-555555555555
sockets: 3
tpmstate0: local-lvm:vm-104-disk-3,size=4M,version=v2.0
virtio1: local-lvm:vm-104-disk-1,mbps=1.5,size=8G

[before]
memory: 1024
scsi5: local-lvm:vm-104-disk-9
)";

inline constexpr std::string_view libvirt = R"(<domain type='kvm'>
 <name>db</name><uuid>11111111-2222-3333-4444-555555555555</uuid><title>Büro</title>
 <memory unit='GiB'>8</memory><currentMemory>2097152</currentMemory><vcpu current='2'>8</vcpu>
 <os><loader secure='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.secboot.fd</loader>
  <nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'>/var/lib/libvirt/qemu/nvram/db_VARS.fd</nvram></os>
 <cputune/>
 <devices>
  <disk type='block' device='disk'><source dev='/dev/vg/data'/><target dev='vda'/></disk>
  <disk type='file' device='disk'><driver type='qcow2'/><source file='/var/lib/libvirt/images/db.qcow2'/>
   <target dev='vdb'/><boot order='1'/><iotune><total_iops_sec>500</total_iops_sec></iotune></disk>
  <interface type='bridge'><mac address='52:54:00:01:02:03'/><source bridge='br0'/></interface>
  <tpm><backend type='emulator' version='2.0'/></tpm>
  <watchdog model='itco'/>
 </devices>
</domain>
)";

}  // namespace blixard::imports::samples
