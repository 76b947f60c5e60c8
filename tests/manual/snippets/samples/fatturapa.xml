<?xml version="1.0" encoding="UTF-8"?>
<p:FatturaElettronica versione="FPR12" xmlns:p="http://ivaservizi.agenziaentrate.gov.it/docs/xsd/fatture/v1.2">
  <FatturaElettronicaHeader>
    <DatiTrasmissione>
      <IdTrasmittente><IdPaese>IT</IdPaese><IdCodice>33333333333</IdCodice></IdTrasmittente>
    </DatiTrasmissione>
    <CedentePrestatore><DatiAnagrafici>
      <IdFiscaleIVA><IdPaese>IT</IdPaese><IdCodice>11111111111</IdCodice></IdFiscaleIVA>
      <CodiceFiscale>44444444444</CodiceFiscale>
    </DatiAnagrafici></CedentePrestatore>
    <CessionarioCommittente>
      <DatiAnagrafici><CodiceFiscale>22222222222</CodiceFiscale></DatiAnagrafici>
    </CessionarioCommittente>
  </FatturaElettronicaHeader>
  <FatturaElettronicaBody><DatiGenerali>
    <DatiGeneraliDocumento>
      <TipoDocumento>TD01</TipoDocumento><Divisa>EUR</Divisa><Data>2026-12-01</Data><Numero>17/A</Numero>
    </DatiGeneraliDocumento>
    <DatiOrdineAcquisto><IdDocumento>5</IdDocumento><Data>2026-11-20</Data></DatiOrdineAcquisto>
  </DatiGenerali></FatturaElettronicaBody>
</p:FatturaElettronica>
