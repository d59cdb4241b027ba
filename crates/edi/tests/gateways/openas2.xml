<!-- The Maven artifact of OpenAS2 2 has no configuration. This one has the values of its sample. -->
<openas2>
  <properties storageBaseDir="%home%/../data" as2_receive_message_filename_fallback="$rand.shortUUID$"
    log_date_format="yyyy-MM-dd HH:mm:ss.SSS" sql_timestamp_format="yyyy-MM-dd HH:mm:ss.SSS"/>
  <certificates classname="org.openas2.cert.PKCS12CertificateFactory" filename="%home%/as2_certs.p12"
    password="testas2" interval="300"/>
  <partnerships classname="org.openas2.partner.XMLPartnershipFactory" filename="%home%/partnerships.xml"
    interval="120"/>
  <loggers>
    <logger classname="org.openas2.logging.ConsoleLogger"/>
  </loggers>
  <processor classname="org.openas2.processor.DefaultProcessor" pendingMDN="%home%/../data/pendingMDN3"
    pendingMDNinfo="%home%/../data/pendinginfoMDN3">
    <module classname="org.openas2.processor.sender.AS2SenderModule" retries="5"/>
    <module classname="org.openas2.processor.sender.MDNSenderModule" retries="3"/>
    <module classname="org.openas2.processor.receiver.AS2DirectoryPollingModule" interval="5"
      outboxdir="%home%/../data/outbox/PartnerA_OID" errordir="%home%/../data/outbox/error"
      defaults="sender.as2_id=MyCompany_OID, receiver.as2_id=PartnerA_OID" sendfilename="true"
      mimetype="application/EDI-X12"/>
    <module classname="org.openas2.processor.storage.MDNFileModule" protocol="as2"
      filename="%home%/../data/mdn/$mdn.msg.headers.message-id$" tempdir="%home%/../data/temp"/>
    <module classname="org.openas2.processor.storage.MessageFileModule" protocol="as2"
      filename="%home%/../data/inbox/MyCompany_OID/inbox/$msg.content-disposition.filename$-$msg.headers.message-id$"
      tempdir="%home%/../data/temp"/>
    <module classname="org.openas2.processor.receiver.AS2ReceiverModule" errordir="%home%/../data/inbox/error"
      errorformat="sender.as2_id, receiver.as2_id, headers.message-id"/>
    <module classname="org.openas2.processor.receiver.AS2MDNReceiverModule"/>
    <module classname="org.openas2.processor.resender.DirectoryResenderModule" resenddelay="60"
      resenddir="%home%/../data/resend" errordir="%home%/../data/resend/error"/>
  </processor>
</openas2>
