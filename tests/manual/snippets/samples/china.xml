<?xml version="1.0" encoding="UTF-8"?>
<EInvoice>
  <EInvoiceData>
    <SellerInformation><SellerName>示例公司</SellerName></SellerInformation>
  </EInvoiceData>
  <TaxSupervisionInfo>
    <InvoiceNumber>26110000000000000017</InvoiceNumber>
    <IssueTime>2026-12-01</IssueTime>
  </TaxSupervisionInfo>
</EInvoice>
