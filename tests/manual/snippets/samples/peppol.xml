<?xml version="1.0" encoding="UTF-8"?>
<StandardBusinessDocument xmlns="http://www.unece.org/cefact/namespaces/StandardBusinessDocumentHeader">
  <StandardBusinessDocumentHeader><HeaderVersion>1.0</HeaderVersion></StandardBusinessDocumentHeader>
  <CreditNote xmlns="urn:oasis:names:specification:ubl:schema:xsd:CreditNote-2"
      xmlns:cac="urn:oasis:names:specification:ubl:schema:xsd:CommonAggregateComponents-2"
      xmlns:cbc="urn:oasis:names:specification:ubl:schema:xsd:CommonBasicComponents-2">
    <cbc:ID>CN-3</cbc:ID>
    <cbc:IssueDate>2026-12-02</cbc:IssueDate>
    <cbc:CreditNoteTypeCode>381</cbc:CreditNoteTypeCode>
    <cac:AccountingSupplierParty><cac:Party>
      <cbc:EndpointID schemeID="0192">111222333</cbc:EndpointID>
      <cac:PartyLegalEntity><cbc:CompanyID schemeID="0192">111222333</cbc:CompanyID></cac:PartyLegalEntity>
    </cac:Party></cac:AccountingSupplierParty>
    <cac:AccountingCustomerParty><cac:Party>
      <cbc:EndpointID schemeID="0192">444555666</cbc:EndpointID>
    </cac:Party></cac:AccountingCustomerParty>
  </CreditNote>
</StandardBusinessDocument>
