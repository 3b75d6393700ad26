"""Test reports, as HTML for people and as JUnit XML for CI pipelines.

content   the data model of a report, without markup
charts    lays out charts
page      renders a self-contained HTML file (the only module that uses Jinja)
junit     renders the verdicts as JUnit XML
folder    writes a report directory and keeps earlier runs
"""
