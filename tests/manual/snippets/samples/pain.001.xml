<?xml version="1.0" encoding="UTF-8"?>
<Document xmlns="urn:iso:std:iso:20022:tech:xsd:pain.001.001.09">
  <CstmrCdtTrfInitn>
    <GrpHdr><MsgId>RUN-17</MsgId><InitgPty><Nm>Acme GmbH</Nm></InitgPty></GrpHdr>
    <PmtInf><PmtInfId>RUN-17-1</PmtInfId><Dbtr><Nm>Acme Retail GmbH</Nm></Dbtr></PmtInf>
  </CstmrCdtTrfInitn>
</Document>
