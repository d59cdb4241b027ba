<?xml version="1.0" encoding="UTF-8"?>
<?first a?><!-- left out -->
<a:root xmlns:a="urn:a" xmlns:b="urn:b" xmlns:unused="urn:u" xmlns="urn:d" z='"1"' b:y="&#9;2
" a:x="&lt;">
  <plain xml:lang="de"><none xmlns=""><a:same xmlns:a="urn:a"/></none></plain>
  <b:text>&#x20AC; &amp; &#13;<![CDATA[<raw>]]><?inner?></b:text>
</a:root>
<?last?>
