<?xml version="1.0" encoding="ISO-8859-15"?>
<?xml-stylesheet href="Finvoice.xsl" type="text/xsl"?>
<Finvoice Version="3.0">
  <SellerPartyDetails><SellerPartyIdentifier>1111111-1</SellerPartyIdentifier></SellerPartyDetails>
  <BuyerPartyDetails>
    <BuyerPartyIdentifier/>
    <BuyerOrganisationName>Jäätelö Oy</BuyerOrganisationName>
    <BuyerOrganisationTaxCode>FI22222222</BuyerOrganisationTaxCode>
  </BuyerPartyDetails>
  <InvoiceDetails>
    <InvoiceTypeCode>INV01</InvoiceTypeCode>
    <InvoiceNumber>Ä-17</InvoiceNumber>
    <InvoiceDate Format="CCYYMMDD">20261201</InvoiceDate>
  </InvoiceDetails>
</Finvoice>
