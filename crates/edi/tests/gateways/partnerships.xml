<!-- For OpenAS2 2, with the values of the first two partnerships of its sample. -->
<partnerships>
  <partner name="MyCompany" as2_id="MyCompany_OID" x509_alias="mycompany" email="edi@acme.example"/>
  <partner name="PartnerA" as2_id="PartnerA_OID" x509_alias="partnera" email="edi@hub.example"/>
  <partnership name="MyCompany-to-PartnerA">
    <sender name="MyCompany"/>
    <receiver name="PartnerA"/>
    <attribute name="protocol" value="as2"/>
    <attribute name="content_transfer_encoding" value="binary"/>
    <attribute name="compression_type" value="ZLIB"/>
    <attribute name="subject" value="An invoice"/>
    <attribute name="as2_url" value=""/>
    <attribute name="as2_mdn_to" value="edi@acme.example"/>
    <attribute name="as2_mdn_options"
      value="signed-receipt-protocol=optional, pkcs7-signature; signed-receipt-micalg=optional, SHA256"/>
    <attribute name="encrypt" value="3DES"/>
    <attribute name="sign" value="SHA256"/>
    <attribute name="resend_max_retries" value="3"/>
  </partnership>
  <partnership name="PartnerA-to-MyCompany">
    <sender name="PartnerA"/>
    <receiver name="MyCompany"/>
  </partnership>
</partnerships>
