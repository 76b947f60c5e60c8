<?xml version="1.0" encoding="UTF-8"?>
<cfdi:Comprobante xmlns:cfdi="http://www.sat.gob.mx/cfd/4" Version="4.0" Folio="17">
  <cfdi:CfdiRelacionados TipoRelacion="04">
    <cfdi:CfdiRelacionado UUID="00000000-0000-4000-8000-000000000016"/>
  </cfdi:CfdiRelacionados>
  <cfdi:Emisor Rfc="ACM260101AA1"/>
  <cfdi:Receptor Rfc="ZEN260101BB2"/>
  <cfdi:Complemento>
    <tfd:TimbreFiscalDigital xmlns:tfd="http://www.sat.gob.mx/TimbreFiscalDigital" Version="1.1"
        UUID="00000000-0000-4000-8000-000000000017"/>
  </cfdi:Complemento>
</cfdi:Comprobante>
