<!-- Every resource, constraint and alert whose id does not start with "plain" has no exact crmsh command. -->
<cib validate-with="pacemaker-3.7" admin_epoch="0" epoch="1" num_updates="0">
  <configuration>
    <crm_config/>
    <nodes><node id="1" uname="n1"/></nodes>
    <resources>
      <primitive id="plain-a" class="ocf" provider="pacemaker" type="Dummy"/>
      <primitive id="plain-b" class="ocf" provider="pacemaker" type="Dummy"/>
      <primitive id="equals-sign" class="ocf" provider="pacemaker" type="Dummy">
        <instance_attributes id="e"><nvpair id="e1" name="fake" value="a=b"/></instance_attributes>
      </primitive>
      <primitive id="final-colon" class="ocf" provider="pacemaker" type="Dummy">
        <instance_attributes id="f"><nvpair id="f-fake" name="fake" value="host:"/></instance_attributes>
      </primitive>
      <group id="not-ascii" description="caf&#233;">
        <primitive id="plain-member" class="ocf" provider="pacemaker" type="Dummy"/>
      </group>
    </resources>
    <constraints>
      <rsc_colocation id="upper-case" rsc="plain-a" with-rsc="plain-b" score="1" node-attribute="Rack"/>
      <rsc_order id="other-attribute" first="plain-a" then="plain-b" require-all="false"/>
      <rsc_order id="adjacent-sets">
        <resource_set id="s1"><resource_ref id="plain-a"/></resource_set>
        <resource_set id="s2"><resource_ref id="plain-b"/></resource_set>
      </rsc_order>
      <rsc_order id="any-in-sequence">
        <resource_set id="s3" require-all="false"><resource_ref id="plain-a"/><resource_ref id="plain-b"/></resource_set>
      </rsc_order>
      <rsc_location id="braces" rsc="plain-a">
        <rule id="r1" score="1"><expression id="x1" attribute="a" operation="eq" value="b{c}"/></rule>
      </rsc_location>
      <rsc_location id="keyword" rsc="plain-a">
        <rule id="r2" score="1"><expression id="x2" attribute="date" operation="eq" value="b"/></rule>
      </rsc_location>
      <rsc_location id="nested-rule" rsc="plain-a">
        <rule id="r3" score="1"><rule id="r4" score="0"><expression id="x3" attribute="a" operation="defined"/></rule></rule>
      </rsc_location>
    </constraints>
    <fencing-topology><fencing-level id="gap" target="n1" index="2" devices="plain-a"/></fencing-topology>
    <alerts><alert id="all-attributes" path="/bin/true"><select><select_attributes/></select></alert></alerts>
  </configuration>
  <status/>
</cib>
