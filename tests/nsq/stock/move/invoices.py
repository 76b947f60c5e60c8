"""What each host publishes. The sequence is fixed, so a producer and the test know the same invoices."""

import functools
from dataclasses import dataclass, replace

TOPIC = "invoices"
CUSTOMERS = 7
# Every so many consecutive publishes of a host have each kind of irregular invoice.
CYCLE = 20
# Only the body of an invoice without a number contains this word.
DRAFT = "Draft"

# UBL with the terms that the key rules read, on one line, because nsq_to_file separates messages by line feeds.
DOCUMENT = (
    '<Invoice xmlns="urn:oasis:names:specification:ubl:schema:xsd:Invoice-2"'
    ' xmlns:cac="urn:oasis:names:specification:ubl:schema:xsd:CommonAggregateComponents-2"'
    ' xmlns:cbc="urn:oasis:names:specification:ubl:schema:xsd:CommonBasicComponents-2">'
    "{number}<cbc:IssueDate>2026-01-02</cbc:IssueDate><cbc:InvoiceTypeCode>380</cbc:InvoiceTypeCode>"
    "<cbc:Note>{note}</cbc:Note>"
    "<cac:AccountingSupplierParty>{seller}</cac:AccountingSupplierParty>"
    "<cac:AccountingCustomerParty>{buyer}</cac:AccountingCustomerParty>"
    "</Invoice>"
)
PARTY = (
    "<cac:Party><cac:PartyTaxScheme><cbc:CompanyID>DE{:09}</cbc:CompanyID>"
    "<cac:TaxScheme><cbc:ID>VAT</cbc:ID></cac:TaxScheme></cac:PartyTaxScheme></cac:Party>"
)


@dataclass(frozen=True)
class Invoice:
    """Two invoices are equal if their bodies are."""

    host: int
    # Where the host publishes this body first, counted from 0.
    position: int
    customer: int
    number: str | None

    @functools.cached_property
    def body(self):
        kind = "Order" if self.number else DRAFT
        return DOCUMENT.format(
            number=f"<cbc:ID>{self.number}</cbc:ID>" if self.number else "",
            note=f"{kind} {self.host}/{self.position}",
            seller=PARTY.format(999_000_000),
            buyer=PARTY.format(self.customer),
        )


@functools.cache
def invoice_at(host, position):
    """All hosts bill the same customers for the same seller."""
    regular = Invoice(host, position, customer=position % CUSTOMERS, number=f"RE-{host}-{position}")
    match position % CYCLE:
        case 5:
            # A repeat.
            return invoice_at(host, position - 3)
        case 9:
            # Another body with an earlier number.
            return replace(regular, number=invoice_at(host, position - 3).number)
        case 12:
            # A repeat of that other body.
            return invoice_at(host, position - 3)
        case 16:
            return replace(regular, number=None)
    return regular
